package import AMQP
package import SystemSupport

/// One attempt to publish the tasks in a spool, oldest first.
///
/// 1. The replay holds the lock of a directory only while it publishes that directory's tasks.
/// 2. A task leaves the spool only after the broker has confirmed it, or after it was stored in another file.
/// 3. If a queue does not accept tasks for now, because it is full or has no leader, its tasks stay in the
///    spool in their order. The tasks of other queues pass them.
/// 4. A damaged segment, and a task that is rejected for its own properties, are set aside and reported.
/// 5. A segment that cannot be read, or a directory with any error, does not keep the tasks of other segments
///    or directories from being published.
package struct SpoolReplay {
  /// The reason for which the spool is replayed.
  enum Purpose {
    /// New tasks wait for the replay, so the replay does not retry a queue that accepts nothing for now.
    case beforeNewTasks
    /// The replay is all that the command does, as with `publish --flush-spool`.
    case flushOnly
  }

  /// Whether a replay could take the locks that it tried to take.
  package enum LockResult: Sendable {
    case acquired
    /// Another process held a lock until the deadline, or a signal ended the wait for it.
    case unavailable
  }

  /// What `flush` has done, and what it has left.
  package struct Summary {
    package let lock: LockResult
    package let publishedCount: Int
    /// The error that ended the replay before the end of the spool.
    package let brokerError: AMQPError?
    /// The destinations whose tasks stay in the spool, each with the reason.
    package let blockedDestinations: [[String]: String]
    /// All files in the spool that are set aside.
    package let quarantinedFiles: [FilePath]
    /// The files that an earlier replay has set aside, which no event of this replay has named.
    package let filesQuarantinedEarlier: [FilePath]
  }

  private let purpose: Purpose
  private let options: SpoolOptions
  private let environment: PublishEnvironment
  private let report: (SpoolEvent) -> Void
  private var tasks: SpooledTasks
  /// Whether the publisher has failed before in this replay.
  ///
  /// Only its first failure is blamed on one queue.
  private var hasPublisherFailed: Bool = false
  /// The files that this replay has set aside.
  private var reportedFiles: [FilePath] = []
  /// The reason why the broker accepts no tasks at present.
  private(set) var brokerError: AMQPError?

  init(
    for purpose: Purpose, options: SpoolOptions, environment: PublishEnvironment,
    report: @escaping (SpoolEvent) -> Void
  ) {
    self.purpose = purpose
    self.options = options
    self.environment = environment
    self.report = report
    tasks = SpooledTasks(retriesTransientFailures: purpose == .flushOnly, environment: environment)
  }

  /// The destinations whose tasks stay in the spool because they accept nothing for now.
  var blockedDestinations: Set<[String]> { Set(tasks.blockedDestinations.keys) }

  private var mayContinue: Bool { brokerError == nil && !environment.isStopRequested() }

  /// Replays a spool for a command that has no tasks of its own.
  ///
  /// - Throws: The first error of the spool. The tasks that could be read were published nevertheless.
  package static func flush(
    _ options: SpoolOptions, using publisher: inout some SpoolPublisher & ~Copyable,
    environment: PublishEnvironment = PublishEnvironment(), report: @escaping (SpoolEvent) -> Void
  ) throws(SpoolError) -> Summary {
    var replay = SpoolReplay(for: .flushOnly, options: options, environment: environment, report: report)
    let lock = try replay.run(using: &publisher, lockDeadline: environment.now() + options.lockTimeout)
    var quarantinedFiles: [FilePath] = []
    for directory in options.replayedDirectories {
      quarantinedFiles += try Spool(directory: directory, disk: options.disk).quarantinedFiles()
    }
    return Summary(
      lock: lock, publishedCount: replay.tasks.publishedCount, brokerError: replay.brokerError,
      blockedDestinations: replay.tasks.blockedDestinations, quarantinedFiles: quarantinedFiles,
      filesQuarantinedEarlier: quarantinedFiles.filter { !replay.reportedFiles.contains($0) })
  }

  /// Publishes the tasks of each directory, until the broker fails or a signal asks to stop.
  ///
  /// - Throws: The first error of a directory, after the tasks of the other directories were published.
  mutating func run(
    using publisher: inout some SpoolPublisher & ~Copyable, lockDeadline: Instant
  ) throws(SpoolError) -> LockResult {
    var firstError: SpoolError?
    var lock = LockResult.acquired
    for directory in options.replayedDirectories {
      do throws(SpoolError) {
        lock = try replayDirectory(directory, using: &publisher, lockDeadline: lockDeadline)
      } catch {
        firstError = firstError ?? error
      }
      guard lock == .acquired, mayContinue else { break }
    }
    if let firstError { throw firstError }
    return lock
  }

  /// Takes the lock of one directory, publishes its tasks, and releases the lock.
  private mutating func replayDirectory(
    _ directory: FilePath, using publisher: inout some SpoolPublisher & ~Copyable, lockDeadline: Instant
  ) throws(SpoolError) -> LockResult {
    assert(brokerError == nil, "a replay must end at the first error of the broker")
    let spool = try Spool(directory: directory, disk: options.disk)
    guard try spool.lock(until: lockDeadline) else { return .unavailable }
    let hasTasks = try !spool.segments().isEmpty
    // Flushing an empty spool needs no broker. New tasks do, so the check is made on their behalf, too.
    if hasTasks || purpose == .beforeNewTasks {
      do throws(AMQPError) {
        try publisher.checkForResourceAlarm()
      } catch {
        brokerError = error
        return .acquired
      }
    }
    try replaySegments(of: spool, using: &publisher)
    return .acquired
  }

  /// Publishes the segments of a locked spool in groups, until the broker fails or a signal asks to stop.
  ///
  /// - Throws: An error of the spool. If a segment cannot be read, the other segments are published first.
  private mutating func replaySegments(
    of spool: borrowing Spool, using publisher: inout some SpoolPublisher & ~Copyable
  ) throws(SpoolError) {
    var lastListed = ""
    var firstReadError: SpoolError?
    // Adding tasks needs no lock, so the directory is listed again until no new segment has appeared.
    while true {
      let segments = try spool.segments().filter { $0 > lastListed }
      guard let newest = segments.last else { break }
      lastListed = newest
      for segment in segments {
        do throws(SpoolError) {
          tasks.add(try spool.read(segment), of: segment)
        } catch let error where error.isCorrupt {
          let path = try spool.quarantine(segment)
          reportedFiles.append(path)
          report(.corruptSegmentQuarantined(path: path, reason: error.detail))
        } catch {
          firstReadError = firstReadError ?? error
        }
        guard tasks.isGroupFull || segment == newest else { continue }
        publishGroup(using: &publisher)
        try finishGroup(in: spool)
        guard mayContinue else { return }
      }
    }
    if let firstReadError { throw firstReadError }
  }

  /// Publishes the tasks of the current group.
  private mutating func publishGroup(using publisher: inout some SpoolPublisher & ~Copyable) {
    assert(brokerError == nil, "no group may be published after an error of the broker")
    do throws(AMQPError) {
      try publisher.publish(&tasks)
    } catch {
      // After a timeout, the broker may be working while a single queue does not respond.
      if error.kind == .timedOut, !hasPublisherFailed, let destination = tasks.onlyUnconfirmedDestination {
        tasks.block(destination, because: error)
      } else {
        brokerError = error
      }
      hasPublisherFailed = true
    }
    if let error = tasks.persistentError { report(.keepingTasks(because: error)) }
  }

  /// Removes the group's published tasks from the spool, sets its rejected tasks aside, and begins a new group.
  private mutating func finishGroup(in spool: borrowing Spool) throws(SpoolError) {
    let results = tasks.changedSegments
    tasks.beginNextGroup()
    var firstError: SpoolError?
    for result in results {
      do throws(SpoolError) {
        try store(result, in: spool)
      } catch {
        // The other segments are still updated. Otherwise their published tasks would be published again.
        firstError = firstError ?? error
      }
    }
    if !results.isEmpty { try spool.sync() }
    if let firstError { throw firstError }
  }

  /// Replaces a segment by its remaining tasks.
  ///
  /// The rejected tasks are stored in their own file first, so that a crash or an error cannot lose them.
  private mutating func store(
    _ result: SpooledTasks.SegmentResult, in spool: borrowing Spool
  ) throws(SpoolError) {
    if !result.rejected.isEmpty {
      let path = try spool.quarantine(result.rejected.map(\.envelope), of: result.segment)
      reportedFiles.append(path)
      report(.rejectedTasksQuarantined(path: path, errors: result.rejected.map(\.error)))
    }
    try spool.replace(result.segment, with: result.remaining)
  }
}
