internal import AMQP
internal import WorkQueue

/// A publish that spools tasks that the broker does not accept now.
///
/// 1. Every process sends spooled tasks first, oldest first, and holds the spool's lock only meanwhile.
/// 2. A task is spooled unless the error is about the task itself, or its queue has other properties.
/// 3. A queue that declines its tasks (it is full, or has no leader) keeps them in the spool, in their order; tasks of
///    other queues pass them.
/// 4. A spooled task that is refused for what it is, and a damaged file, are set aside and reported.
/// 5. While there is input, the spool is sent again from time to time: at once after a lost connection, and at the end if
///    the last attempt was not just now.
/// 6. The limit of `--unless-waiting` counts spooled tasks, too, after an attempt to send them.
/// 7. A spool that cannot be used is reported, and keeps no task from the broker.
struct SpooledPublish: ~Copyable {
  private let settings: Settings
  private var console: Console { settings.output.console }
  private let spoolLocation: SpoolLocation
  /// The directory in which new tasks are stored.
  private var directory: FilePath { spoolLocation.directory }
  private var setAside: [FilePath] = []
  private var spooled = SpooledTasks()
  /// Whether the broker did not answer once in this attempt.
  private var hasTimedOut = false
  /// Why the broker cannot accept the spooled tasks now.
  private var brokerError: AMQPError?

  init(_ settings: Settings, for address: Address) {
    self.settings = settings
    spoolLocation = settings.publish.spool.location(for: address)
  }

  /// The holder of the lock waits no longer than this for the broker, if its options are the same.
  private var lockTimeout: Duration { settings.connection.connectTimeout + settings.publish.confirmTimeout }

  /// Publishes or spools all tasks of the source, or nothing when too many are waiting in the counted queues.
  mutating func run(
    _ publisher: inout Publisher, _ source: inout PublishInput, _ counted: QueueFamily?
  ) throws(Failure) {
    // Not while another process sends older tasks.
    var isOurTurn = flush(&publisher, &source, lockBy: .after(lockTimeout))
    // Its clock starts again.
    source.progress = source.progress.map { PublishProgress(totalBytes: $0.totalBytes) }
    if let counted, isSkipped(counted, source, &publisher) { return }
    var fault: Failure?
    repeat {
      if isOurTurn, brokerError == nil {
        do throws(AMQPError) {
          try publisher.publish(&source)
        } catch {
          brokerError = error
        }
      }
      if let error = brokerError, !error.kind.isRecoverable {
        try keep(&source, until: nil)
        return source.ended(by: error)
      }
      let isServed = isOurTurn && brokerError == nil
      if !isServed {
        source.refusals.addAll()
        if let error = brokerError, source.mayConnectAgain(after: error) { source.refusals.retry = .past }
      }
      let isStopped = Signals.stop != nil || source.outputError != nil
      do throws(Failure) {
        // After a signal, what was read is stored, too. If the broker takes tasks, only those are left that it has declined.
        try keep(&source, until: isStopped ? .past : isServed ? nil : source.refusals.retry)
      } catch {
        // The others can still be published.
        guard isServed else { throw error }
        fault = fault ?? error
      }
      let isDue = source.isAtEnd && !isOurTurn || source.refusals.isDue(atEnd: source.isAtEnd)
      guard isDue, !isStopped, Signals.stop == nil else { continue }
      isOurTurn = flush(&publisher, &source, lockBy: .past) || isServed
    } while !source.isAtEnd
    if let fault { throw fault }
  }

  /// Sends the spooled tasks.
  ///
  /// - Throws: why some are left, or were set aside, now or before.
  mutating func flushOnly(_ publisher: inout Publisher, at location: String) throws(Failure) {
    var aside: [FilePath] = []
    let isLocked: Bool
    spooled.waitsForQueues = true
    do throws(SpoolError) {
      isLocked = try flush(&publisher, lockBy: .after(lockTimeout))
      for directory in spoolLocation.directories { aside += try Spool(directory: directory).filesSetAside() }
    } catch {
      throw Failure(error)
    }
    let directories = spoolLocation.quotedDirectories
    if let signal = Signals.stop {
      let counts = "\(NumberFormat.tasks(spooled.published)) published; the others stay in \(directories)"
      Publish.end(by: signal, at: location, counts, settings.output)
    }
    guard isLocked else { throw Failure(.temporary, "another publish is using the spool \(directories)") }
    for path in aside where !setAside.contains(path) {
      console.alwaysWarn(
        "'\(path)' has tasks that could not be published before "
          + "(remove the file; or, to try again, remove .corrupt from its name)")
    }
    if let brokerError { throw Failure(brokerError, at: location) }
    let reasons = spooled.declined.map { destination, reason in
      let name = destination.prefix(2).joined(separator: "/").drop { $0 == "/" }
      return "'\(name)'\(destination.count > 2 ? " with a delay" : ""): \(reason)"
    }.sorted()
    let kept = reasons.isEmpty ? nil : "tasks stay in the spool: \(reasons.joined(separator: "; "))"
    guard aside.isEmpty else {
      let refused = "some spooled tasks could not be published; their files are listed above"
      throw Failure(.dataError, [refused, kept].compactMap { $0 }.joined(separator: "; other "))
    }
    if let kept { throw Failure(.temporary, "\(location): \(kept)") }
  }

  /// Whether too many tasks are waiting, in the spool and, if it is reachable, at the broker.
  private mutating func isSkipped(
    _ counted: QueueFamily, _ source: borrowing PublishInput, _ publisher: inout Publisher
  ) -> Bool {
    var count = 0
    for directory in spoolLocation.directories {
      // `flush` has just reported a directory that cannot be used.
      guard let spool = try? Spool(directory: directory) else { continue }
      for segment in (try? spool.segments()) ?? [] {
        // One that cannot be read is reported by the process that flushes the spool, or was just published by it.
        let tasks = (try? spool.read(segment)) ?? []
        count += tasks.count { $0.exchange.isEmpty && $0.routingKey == counted.queue }
      }
    }
    if brokerError == nil {
      do throws(AMQPError) {
        count += try publisher.waiting(in: counted)
      } catch {
        brokerError = error
      }
    }
    // Another error ends the command anyway.
    if let brokerError, !brokerError.kind.isRecoverable { return false }
    return source.report.isSkipped(counted.queue, count)
  }

  /// An error that somebody has to correct must not stay unnoticed.
  private func report(_ error: AMQPError) {
    let line = "\(error.sentence); keeping the tasks in '\(directory)'"
    guard error.isTransient else { return console.alwaysWarn(line) }
    guard !settings.connection.namesBroker else { return console.debug(line) }
    console.warning("\(line) (to choose a broker, set --url or WORKQ_URL)")
  }

  /// Stores the tasks that could not be published, and with a deadline also those that arrive until then.
  private func keep(_ source: inout PublishInput, until deadline: Deadline?) throws(Failure) {
    let obstacle = source.obstacle.take()
    var unreported = brokerError ?? obstacle
    repeat {
      let tasks = source.rest(until: deadline)
      guard !tasks.isEmpty else { continue }
      do throws(SpoolError) {
        try Spool(directory: directory).add(tasks.map(\.envelope))
      } catch {
        let reason = brokerError.map { "\($0.sentence); " } ?? ""
        let failure = Failure(.cannotCreate, reason + Failure(error).message)
        for task in tasks { source.failed(task, AMQPError(.lost, "publish", failure.message)) }
        throw failure
      }
      if let error = unreported.take() { report(error) }
      source.spooled(tasks)
    } while !source.isAtEnd && deadline?.hasPassed == false
  }

  // MARK: Sending what is in the spool

  /// Sends the spooled tasks, unless another process does so for too long: it then sends ours, too.
  ///
  /// - Returns: false in that case.
  private mutating func flush(
    _ publisher: inout Publisher, _ source: inout PublishInput, lockBy deadline: Deadline
  ) -> Bool {
    (brokerError, spooled, hasTimedOut) = (nil, SpooledTasks(), false)
    var isLocked = true
    do throws(SpoolError) {
      isLocked = try flush(&publisher, lockBy: deadline)
    } catch {
      console.alwaysWarn(Failure(error).message)
    }
    if !isLocked {
      console.debug("another publish is using the spool '\(directory)'; storing the tasks there, too")
    }
    source.refusals.replace(by: isLocked ? Set(spooled.declined.keys) : source.refusals.destinations)
    return isLocked
  }

  /// Sends the tasks of each directory of the spool, until the broker fails or a signal asks to stop.
  ///
  /// - Returns: false when another process had the lock of a directory until the deadline.
  /// - Throws: the first error of a directory, after the tasks of the other directory were sent.
  private mutating func flush(_ publisher: inout Publisher, lockBy end: Deadline) throws(SpoolError) -> Bool {
    var firstError: SpoolError?
    var hasLockedAll = true
    for directory in spoolLocation.directories {
      do throws(SpoolError) {
        hasLockedAll = try flush(directory, &publisher, lockBy: end)
      } catch {
        firstError = firstError ?? error
      }
      guard hasLockedAll, brokerError == nil, Signals.stop == nil else { break }
    }
    if let firstError { throw firstError }
    return hasLockedAll
  }

  /// Sends the tasks of one directory under its lock, until the broker fails or a signal asks to stop.
  ///
  /// - Returns: false when another process had the lock until the deadline.
  /// - Throws: also when only some files could not be read; the tasks in the others were sent.
  private mutating func flush(
    _ directory: FilePath, _ publisher: inout Publisher, lockBy end: Deadline
  ) throws(SpoolError) -> Bool {
    let spool = try Spool(directory: directory)
    guard try spool.lock(until: end) else { return false }
    let hasTasks = try !spool.segments().isEmpty
    do throws(AMQPError) {
      // A flush of an empty spool needs no broker.
      if !spooled.waitsForQueues || hasTasks { try publisher.checkAlarm() }
    } catch {
      brokerError = error
      return true
    }
    var (last, unreadable) = ("", nil as SpoolError?)
    // Others may add tasks meanwhile.
    while case let segments = try spool.segments().filter({ $0 > last }), let newest = segments.last {
      last = newest
      for segment in segments {
        do throws(SpoolError) {
          spooled.add(try spool.read(segment), of: segment)
        } catch  where error.isCorrupt {
          report(setAside: try spool.setAside(segment), error.detail)
        } catch {
          unreadable = unreadable ?? error
        }
        guard spooled.isFull || segment == newest else { continue }
        try sendGroup(spool, &publisher)
        guard brokerError == nil, Signals.stop == nil else { return true }
      }
    }
    if let unreadable { throw unreadable }
    return true
  }

  /// Sends the tasks of some segments, removes the published ones from the spool, and sets refused ones aside.
  private mutating func sendGroup(_ spool: borrowing Spool, _ publisher: inout Publisher) throws(SpoolError) {
    do throws(AMQPError) {
      try publisher.publish(&spooled)
    } catch {
      // The broker is there, perhaps, and only this queue does not answer.
      let isOfQueue = error.kind == .timedOut && !hasTimedOut && spooled.decline(because: error)
      hasTimedOut = true
      if !isOfQueue { brokerError = error }
    }
    if let error = spooled.obstacle.take() { report(error) }
    let results = spooled.endGroup()
    var fault: SpoolError?
    for result in results {
      do throws(SpoolError) {
        try store(result, in: spool)
      } catch {
        // What was published from the other segments must not be sent again.
        fault = fault ?? error
      }
    }
    if !results.isEmpty { try spool.sync() }
    if let fault { throw fault }
  }

  private mutating func store(_ result: SpooledTasks.Result, in spool: borrowing Spool) throws(SpoolError) {
    if !result.refused.isEmpty {
      let path = try spool.setAside(result.refused, of: result.segment)
      let count = NumberFormat.tasks(result.refused.count)
      report(setAside: path, "the broker refused \(count): \(result.reasons.failures)")
    }
    try spool.replace(result.segment, with: result.rest)
  }

  private mutating func report(setAside path: FilePath, _ reason: String) {
    setAside.append(path)
    console.alwaysWarn("cannot publish the tasks in '\(path)': \(reason)")
  }
}

extension Failure {
  init(_ error: SpoolError) {
    self.init(
      .cannotCreate,
      error.path == ""
        ? "cannot choose a directory for the spool: HOME is not set (use --spool=DIR)"
        : "cannot use the spool: '\(error.path)': \(error.detail)")
  }
}
