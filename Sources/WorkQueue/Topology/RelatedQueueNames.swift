internal import SystemSupport

/// The names of the queues that belong to a work queue, all of which begin with the work queue's name.
///
/// Users' permissions and policies match these names, and other versions of workq look for them, so none may change.
package struct RelatedQueueNames: Equatable, Sendable {
  private static let failedSuffix: String = ".failed"
  private static let workerSeparator: String = ".worker."
  /// What follows the work queue in the name of a `LegacyRegistryQueue`, which workq only reads.
  static let legacyRegistrySeparator: String = workerSeparator + "0"
  /// The numbers in random names, whose first digit is never the 0 of `pauseMarker` and `LegacyRegistryQueue`.
  private static let randomNumbers: ClosedRange<UInt32> = 0x1000_0000...0xffff_ffff
  private static let randomDigitCount: Int = 8

  private let workQueue: String

  package init(of workQueue: String) { self.workQueue = workQueue }

  // MARK: Queues of tasks

  /// The queue in which tasks are parked, unless the user names another one.
  package var failedQueue: String { workQueue + Self.failedSuffix }

  /// The queue in which the tasks wait during `declare --recreate`; a failed queue has one of its own.
  package var conversionQueue: String { workQueue + ".converting" }

  /// Returns the name of a `DelayQueue`, such as `mail.retry.10000ms` or `mail.delay.60000ms.2026w48`.
  func delayQueue(for purpose: DelayQueue.Purpose, milliseconds: Int64, week: ISOWeek?) -> String {
    let weekSuffix = week.map { ".\($0)" } ?? ""
    return "\(workQueue).\(purpose.rawValue).\(milliseconds)ms\(weekSuffix)"
  }

  /// Returns the name that workq 1.0 gives a delay queue, which has neither a unit nor a week.
  func legacyDelayQueue(for purpose: DelayQueue.Purpose, milliseconds: Int64) -> String {
    "\(workQueue).\(purpose.rawValue).\(milliseconds)"
  }

  // MARK: Queues without tasks

  /// The beginning of the names of control queues, completion queues and `pauseMarker`, which one permission covers.
  package var workerPrefix: String { workQueue + Self.workerSeparator }
  /// The name of the `PauseMarkerQueue`.
  var pauseMarker: String { workerPrefix + "0" }
  /// The beginning of the names of the queues of `--once-per`, and of the locks.
  package var oncePrefix: String { "\(workQueue).once." }

  /// Returns a new name for a control queue or a completion queue, which belongs to one process.
  func makeRandomName() -> String { workerPrefix + String(UInt32.random(in: Self.randomNumbers), radix: 16) }

  /// Returns the name of the queue that holds a `DeduplicationToken`.
  func tokenQueue(periodMilliseconds: Int64, digest: String, pair: Int) -> String {
    "\(oncePrefix)\(periodMilliseconds)ms.\(digest).\(pair)"
  }

  /// Returns the name of the lock that guards `tokenQueue(periodMilliseconds:digest:pair:)`.
  func lockQueue(periodMilliseconds: Int64, digest: String, pair: Int) -> String {
    tokenQueue(periodMilliseconds: periodMilliseconds, digest: digest, pair: pair) + ".lock"
  }

  /// Returns the name of the `ReadingLock` of any queue, on which all readers agree whatever their options are.
  ///
  /// With a `salt`, the name has another digest, but needs the same permission.
  static func readingLock(for queue: String, salt: String = "") -> String {
    let digest: String = (queue + salt).octets.digestOrExit()
    return "\(RelatedQueueNames(of: workQueue(of: queue)).oncePrefix)read.\(digest).lock"
  }

  /// Returns the name of the `RecreateLock` of a work queue or its failed queue.
  static func recreateLock(for queue: String) -> String {
    "\(RelatedQueueNames(of: workQueue(of: queue)).oncePrefix)recreate.lock"
  }

  /// Returns the name of the queue on which the owner of `recreateLock(for:)` tries the new properties.
  package static func recreateProbe(for queue: String) -> String {
    "\(RelatedQueueNames(of: workQueue(of: queue)).oncePrefix)recreate.probe"
  }

  /// Returns a name for a `DefinitionFlush` that the permission for retry queues covers.
  ///
  /// No real retry delay has a leading zero.
  func flushQueue(number: Int) -> String { "\(workQueue).retry.0\(number)ms" }

  // MARK: Recognising names

  /// Returns the work queue whose `failedQueue` has this name; nil for any other name.
  package static func workQueue(ofFailedQueue name: String) -> String? {
    name.hasSuffix(failedSuffix) ? String(name.dropLast(failedSuffix.count)) : nil
  }

  /// Returns whether a name is the `failedQueue` of any work queue.
  package static func isFailedQueue(_ name: String) -> Bool { workQueue(ofFailedQueue: name) != nil }

  /// Returns the work queue to which a delay queue or failed queue belongs by its name, and any other queue itself.
  package static func workQueue(of name: String) -> String {
    let delayQueue = DelayQueue(name: name) ?? DelayQueue(legacyName: name)
    return delayQueue?.workQueue ?? workQueue(ofFailedQueue: name) ?? name
  }

  /// Returns whether a name is that of a retry queue, a delay queue or a `failedQueue`.
  package static func isRelatedQueue(_ name: String) -> Bool { workQueue(of: name) != name }

  /// Returns whether `makeRandomName()` can return this name.
  static func isRandomName(_ name: String) -> Bool {
    let digits = name.utf8.suffix(randomDigitCount)
    let beginning = name.utf8.dropLast(randomDigitCount)
    guard beginning.count > workerSeparator.utf8.count,
      beginning.suffix(workerSeparator.utf8.count).elementsEqual(workerSeparator.utf8)
    else { return false }
    return digits.first != UInt8(ascii: "0") && digits.allSatisfy("0123456789abcdef".utf8.contains)
  }
}
