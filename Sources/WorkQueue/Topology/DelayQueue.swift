package import AMQP
internal import SystemSupport

/// A queue that holds tasks for a fixed time, and then dead-letters them to their work queue.
///
/// There is one delay queue for each delay, because a queue expires only the task at its head. It is a quorum queue
/// with at-least-once dead-lettering, which RabbitMQ has from 3.10 on. Such a queue keeps a task until the work queue
/// has confirmed it, so a work queue that is full, missing or on a stopped node delays the task but does not lose it
/// (`LastHopTests`).
package struct DelayQueue: Hashable, Sendable {
  /// What the tasks in a delay queue wait for.
  package enum Purpose: String, Sendable {
    /// The next attempt after a failed attempt.
    case retry
    /// The first attempt (`publish --delay`).
    case delay
  }

  /// The longest time that RabbitMQ accepts in a queue's arguments, which is ten years of 365 days.
  ///
  /// See `rabbit_misc:check_expiry/1` in RabbitMQ 4.0.
  package static let maxDelay: Duration = .seconds(3650 * 86_400)

  /// The longest delay that gets an expiring queue for each week.
  ///
  /// A longer delay has one queue for all weeks, because `status` would have to check a queue for each week of the
  /// delay.
  private static let maxDelayWithExpiry: Duration = .seconds(35 * 86_400)
  /// By how much the `x-expires` of a weekly queue exceeds its delay.
  ///
  /// Publishers use the queue's name for one week. The remainder is a margin for publishers with a wrong clock.
  private static let expiryMargin: Duration = .seconds(60 * 86_400)
  /// The `expiryMargin` of a weekly queue without a delivery limit, which must differ; see `declaration(on:)`.
  private static let unlimitedExpiryMargin: Duration = .seconds(61 * 86_400)
  /// The `expiryMargin` with which workq declared its first weekly queues.
  private static let earlierExpiryMargin: Duration = .seconds(14 * 86_400)
  /// For how long after its last tasks were due a weekly queue is still looked at, which allows for wrong clocks.
  private static let lookUpMargin: Duration = .seconds(7 * 86_400)
  /// Delays are rounded up to a multiple of the longest of these steps that is at most 1 % of the delay.
  private static let roundingSteps: [Duration] = [
    .milliseconds(1), .milliseconds(10), .milliseconds(100), .seconds(1), .seconds(10), .seconds(60),
    .seconds(600), .seconds(3600), .seconds(86_400),
  ]

  package let workQueue: String
  package let purpose: Purpose
  /// How long a task waits in the queue, in milliseconds.
  package let delayMilliseconds: Int64
  /// The delay of the corresponding queue of workq 1.0, which is not rounded.
  private let legacyDelayMilliseconds: Int64
  /// The week in which tasks are published to the queue, or nil for a queue that never expires.
  package let week: ISOWeek?

  /// Returns the queue in which a task waits for its next attempt.
  ///
  /// There are few different retry delays, so these queues never expire.
  package static func retry(of workQueue: String, after delay: Duration) -> DelayQueue {
    DelayQueue(
      workQueue: workQueue, purpose: .retry, delayMilliseconds: delay.milliseconds,
      legacyDelayMilliseconds: delay.milliseconds, week: nil)
  }

  /// Returns the queue for a task that is published with a delay during `week`.
  ///
  /// Neither publishing nor declaring renews the `x-expires` of a quorum queue, and an expiring queue loses its tasks
  /// (RabbitMQ 3.10 to 4.3; `LastHopTests`). So each week has its own queue, which expires long after its tasks are
  /// due.
  package static func delay(of workQueue: String, by delay: Duration, in week: ISOWeek) -> DelayQueue {
    DelayQueue(
      workQueue: workQueue, purpose: .delay, delayMilliseconds: roundedDelay(delay).milliseconds,
      legacyDelayMilliseconds: delay.milliseconds, week: delay > maxDelayWithExpiry ? nil : week)
  }

  /// Returns the delay after which a task is really due if `delay` is requested.
  ///
  /// Delays are rounded up to keep the number of queues small, because each delay needs its own queue.
  package static func roundedDelay(_ delay: Duration) -> Duration {
    let step = (roundingSteps.last { $0 * 100 <= delay } ?? .milliseconds(1)).milliseconds
    let rounded = Duration.milliseconds((delay.milliseconds + step - 1) / step * step)
    return min(rounded, max(delay, maxDelay))
  }

  /// Returns whether a name is the name of a delay queue.
  static func isDelayQueueName(_ name: String) -> Bool { DelayQueue(name: name) != nil }

  /// Returns whether the queue is of a week whose tasks were all due long before `now`, in seconds since 1970.
  func wereAllTasksDueLongAgo(at now: Int) -> Bool {
    guard let week else { return false }
    let age = Duration.milliseconds(delayMilliseconds) + Self.lookUpMargin
    return week < ISOWeek(secondsSince1970: now - Int(age.components.seconds))
  }

  /// Returns the queue that takes new tasks for this queue during `week`, because an old week's queue can expire first.
  func successor(in week: ISOWeek) -> DelayQueue {
    purpose == .retry || self.week == nil
      ? self : .delay(of: workQueue, by: .milliseconds(delayMilliseconds), in: week)
  }

  package var name: String {
    RelatedQueueNames(of: workQueue).delayQueue(for: purpose, milliseconds: delayMilliseconds, week: week)
  }

  /// The name of workq 1.0's queue for the same delay, which may still hold tasks, but is never created.
  package var legacyName: String {
    RelatedQueueNames(of: workQueue).legacyDelayQueue(for: purpose, milliseconds: legacyDelayMilliseconds)
  }

  /// The declaration as a quorum queue with the broker's delivery limit; without quorum queues, use its `asClassic` variant.
  package var declaration: Queue { makeDeclaration(expiryMargin: Self.expiryMargin) }

  /// Returns the declaration of a new queue on a version of RabbitMQ, which has no delivery limit that counts readings.
  ///
  /// On RabbitMQ 4.0 to 4.2, the 21st reading of a queue with the default limit dead-letters its tasks early. The broker
  /// refuses a declare whose arguments differ from those of the queue, and names the first difference. A weekly queue
  /// without a limit also has another `x-expires`, which the broker compares first, and which every version of workq
  /// tolerates. Other queues keep the default limit where it does no harm, because workq 3.1 cannot use them without it
  /// (`DelayQueueLimitTests`).
  package func declaration(on version: BrokerVersion?) -> Queue {
    let needsNoLimit: Bool? = week == nil ? version?.limitsNacksByDefault : version?.hasDefaultDeliveryLimit
    return needsNoLimit == true ? unlimitedDeclaration : declaration
  }

  /// The declaration without a delivery limit, which an existing queue can have on any version from RabbitMQ 4.0 on.
  var unlimitedDeclaration: Queue {
    var queue = makeDeclaration(expiryMargin: Self.unlimitedExpiryMargin)
    queue.arguments["x-delivery-limit"] = .int64(-1)
    return queue
  }

  /// Returns all declarations with which any version of workq may have created the queue, the most likely one first.
  package func knownDeclarations(on version: BrokerVersion?) -> [Queue] {
    var quorumQueues = [
      declaration(on: version), declaration, makeDeclaration(expiryMargin: Self.earlierExpiryMargin),
    ]
    if version?.hasDefaultDeliveryLimit == true { quorumQueues.append(unlimitedDeclaration) }
    return (quorumQueues + quorumQueues.map(\.asClassic)).reduce(into: []) {
      if !$0.contains($1) { $0.append($1) }
    }
  }

  /// Returns whether the queue has a delivery limit that counts readings, as those of workq 3.1 have; true if that is hidden.
  func checkLimitsReadings(on connection: Connection) throws(AMQPError) -> Bool {
    guard week == nil, connection.brokerVersion?.limitsNacksByDefault == true
    else {
      return false
    }
    do throws(AMQPError) {
      return try connection.probe(aboutQueue: name) { (connection) throws(AMQPError) in
        try !QueueLifetimeProbe.checkExists(unlimitedDeclaration, on: connection)
      }
    } catch  where error.kind == .accessRefused || connection.survivedUnencodableReply(error) {
      return true
    }
  }

  /// Returns the declaration that may fit if the broker has refused `refused` for its delivery limit; nil for other errors.
  func declaration(insteadOf refused: Queue, after error: AMQPError) -> Queue? {
    guard week == nil, error.mismatch?.property == "x-delivery-limit" || error.mayBeCausedByName else {
      return nil
    }
    return refused == declaration ? unlimitedDeclaration : declaration
  }

  /// Returns the declaration of a quorum delay queue, which expires only if it is a weekly queue.
  private func makeDeclaration(expiryMargin: Duration) -> Queue {
    var queue = Queue(
      name: name,
      arguments: [
        "x-message-ttl": .int64(delayMilliseconds),
        "x-dead-letter-exchange": .text(""),
        "x-dead-letter-routing-key": .text(workQueue),
        // The type is explicit, because the virtual host may have another default type.
        "x-queue-type": .text(QueueType.quorum.rawValue),
        "x-dead-letter-strategy": .text("at-least-once"),
        // With any other overflow behaviour, the broker dead-letters at most once.
        "x-overflow": .text("reject-publish"),
      ])
    if week != nil {
      let expiry = min(delayMilliseconds + expiryMargin.milliseconds, Self.maxDelay.milliseconds)
      queue.arguments["x-expires"] = .int64(expiry)
    }
    return queue
  }
}

extension DelayQueue {
  /// Parses the name of a delay queue, and fails for the name of any other queue.
  package init?(name: String) {
    // `publish` asks for each task, so most names are ruled out without splitting them.
    let lastByte = name.utf8.last
    let hasUnit = lastByte == UInt8(ascii: "s") && name.hasSuffix("ms")
    guard hasUnit || name.utf8.dropLast(2).last == UInt8(ascii: "w") else { return nil }
    var parts = name.split(separator: ".", omittingEmptySubsequences: false)
    let week = parts.last.flatMap { ISOWeek($0) }
    if week != nil { parts.removeLast() }
    guard parts.count > 2 else { return nil }
    let delayText = parts.removeLast()
    let purposeText = parts.removeLast()
    guard delayText.hasSuffix("ms"), let milliseconds = Int64(delayText.dropLast("ms".count)),
      (0...Self.maxDelay.milliseconds).contains(milliseconds),
      let purpose = Purpose(rawValue: String(purposeText))
    else { return nil }
    self.init(
      workQueue: parts.joined(separator: "."), purpose: purpose, delayMilliseconds: milliseconds,
      legacyDelayMilliseconds: milliseconds, week: week)
    // Other spellings of the same delay, such as one with a leading zero, name other queues.
    guard self.name == name else { return nil }
  }

  /// Parses the name of a delay queue of workq 1.0, which has no unit after the delay.
  package init?(legacyName: String) { self.init(name: legacyName + "ms") }
}

extension Queue {
  /// This declaration as a classic queue, without the arguments that only quorum queues have.
  package var asClassic: Queue {
    var queue = self
    for name in ["x-dead-letter-strategy", "x-overflow", "x-delivery-limit"] { queue.arguments[name] = nil }
    queue.arguments.queueType = .classic
    return queue
  }
}
