internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// `workq publish`: sends tasks to a queue or an exchange.
///
/// The settings give the broker (`ConnectionSettings`), the properties of all tasks (`TaskTemplate`) and the input.
/// `PublishInput` reads the tasks with a `TaskReader`, and a `Publisher` sends them. With `--spool`, a `SpooledPublish`
/// stands between the two, `--once-per` uses a `OncePublisher` instead, and `--wait` continues in `PublishWait`.
struct Publish {
  /// A process that a signal has ended has this exit code in a shell, plus the signal's number.
  private static let signalExitCodeBase: Int32 = 128
  /// How long nacked tasks are retried even without `--retry-for`, because a new queue may not have a leader yet.
  private static let leaderElectionTimeout: Duration = .seconds(1)

  let settings: Settings

  private var publishSettings: PublishSettings { settings.publish }
  private var isBatch: Bool { publishSettings.input.isBatch }
  private var console: Console { settings.output.console }

  func run() throws { try Self.withGracefulStop(settings: settings, body: publishAll) }

  /// Runs `body` while SIGINT, SIGTERM and SIGHUP are caught, so that the command can stop in an orderly way.
  ///
  /// With a single task and neither a spool nor `--wait`, no handlers are installed, and a signal ends the process.
  static func withGracefulStop(settings: Settings, body: () throws -> Void) throws {
    let publish = settings.publish
    guard publish.input.isBatch || publish.spool.isEnabled || publish.completionWait != .disabled else {
      return try body()
    }
    let signals = try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP], interruptRequestsAfter: 2)
    try body()
    // This call keeps `signals` alive until here, because its deinitializer removes the handlers.
    _ = signals.readSignals()
  }

  private func publishAll() throws {
    let brokers = try settings.connection.resolveBrokers(console: console)
    let options = try outboxOptions(for: brokers)
    var report = OutboxReport(settings: settings)
    var publisher = Publisher(options) { report.handle($0) }
    defer { publisher.close() }
    if publishSettings.spool.onlyFlushes { return try flushSpool(publisher: &publisher, brokers: brokers) }

    let queue = try settings.connection.queueName()
    var template = try TaskTemplate(settings: publishSettings, queue: queue, console: console)
    // If stdout fails, the publishing or the wait ends in an orderly way.
    let taskConsole = console.recordingStdoutError()
    let wait = PublishWait(settings: settings, queue: queue, outbox: options, console: taskConsole)
    publisher.waiter = wait?.waiter
    template.completionQueue = wait?.waiter.completionQueue
    // The input is opened after all other preparations that can fail, because opening it may consume stdin.
    var source = try openInput(template: template, taskConsole: taskConsole)
    source.waiter = wait?.waiter

    // The waiter's queue exists only within this scope, because the code after it ends the process without unwinding.
    do {
      defer { wait?.waiter.deleteQueueAndClose() }
      if publishSettings.spool.isEnabled {
        try publishOrSpool(from: &source, to: queue, publisher: &publisher, brokers: brokers)
      } else {
        publishDirectly(from: &source, to: queue, publisher: &publisher)
      }
      if isBatch, source.hasStoppedReading, source.tally.isEmpty {
        createQueue(ofEmpty: &source, template: template, publisher: &publisher)
      }
      if Signals.stopSignal == nil, !source.hasOutputFailed {
        return try finish(source: &source, publisher: &publisher, wait: wait, brokers: brokers)
      }
      publisher.finishRegistration()
    }
    try exitAfterInterruption(source: &source, brokers: brokers)
  }

  /// Creates the queue although the input had no task, because a drain of a missing queue fails.
  private func createQueue(
    ofEmpty source: inout PublishInput, template: TaskTemplate, publisher: inout Publisher
  ) {
    // The records of --jsonl name their own queues.
    let namesQueue: Bool =
      template.exchange.isEmpty && (!publishSettings.input.isJSONLines || settings.hasQueueSetting)
    guard namesQueue, publishSettings.declaresMissingQueue, Signals.stopSignal == nil else { return }
    do throws(AMQPError) {
      try publisher.createQueueIfMissing(template.routingKey)
    } catch {
      // A publish with a spool does not depend on its broker.
      if publishSettings.spool.isEnabled { return console.debug(error.fullDescription) }
      if Signals.stopSignal == nil { source.abort(with: error) }
    }
  }

  /// Ends a publish that was not interrupted: waits for the tasks with `--wait`, and throws if any task has failed.
  private func finish(
    source: inout PublishInput, publisher: inout Publisher, wait: PublishWait?, brokers: BrokerList
  ) throws {
    var failure = source.tally.failure(
      at: brokers.locations, isBatch: isBatch, isRetryEnabled: publishSettings.retryTimeout > .zero,
      partialAdvice: adviceForFailedRows)
    do throws(Failure) {
      try source.finish()
    } catch {
      throw Failure(
        error.status, message: [error.message, failure?.message].compactMap { $0 }.joined(separator: "; "))
    }
    if failure == nil, let progress = source.progress {
      let spooledCount = source.tally.spooledCount
      let spoolNote = spooledCount > 0 ? "; \(NumberFormat.taskCount(spooledCount)) spooled" : ""
      console.warning(progress.summary(published: source.tally.publishedCount) + spoolNote)
    }
    if source.tally.publishedCount > 0 { source.report.reportDueTime() }
    if source.tally.abortError == nil, source.tally.publishedCount > 0, let wait {
      publisher.close(by: wait.deadline)
      failure = wait.waitForCompletions(at: brokers.locations, publishFailure: failure)
    }
    if let failure { throw failure }
    // Close stdout first, so that a program that reads it need not wait until the connection is closed.
    StandardStreams.closeStdout()
  }

  /// The advice for a table that was published in part, which a user is likely to correct and publish again.
  private var adviceForFailedRows: String? {
    guard publishSettings.input.isCSV, publishSettings.input.failedRecordsPath == nil else { return nil }
    return "publish only the missing rows again, because the whole table would double the others "
      + "(next time, collect them with --failed-to)"
  }

  /// Returns the queues whose ready tasks `--unless-waiting` counts, or nil without that option.
  ///
  /// These are the work queue and, with `--delay`, the delay queues for the same delay.
  private func queuesToCount(forWorkQueue queue: String) -> QueueFamily? {
    guard publishSettings.skipThreshold != nil else { return nil }
    let delays = publishSettings.hasDelay ? [publishSettings.delay ?? .zero] : []
    let family = QueueFamily(workQueue: queue, delays: delays, now: WallClock.secondsSince1970)
    return family.filtered(byRoles: .work, .delay)
  }

  /// Publishes all tasks without a spool, or nothing if the counted queues are at the limit of `--unless-waiting`.
  private func publishDirectly(from source: inout PublishInput, to queue: String, publisher: inout Publisher)
  {
    do throws(AMQPError) {
      if let countedQueues = queuesToCount(forWorkQueue: queue) {
        let readyCount = try publisher.fetchReadyCount(in: countedQueues)
        guard readyCount < publishSettings.readyCountLimit else {
          source.report.reportSkip(queue: countedQueues.workQueue, readyCount: readyCount)
          return
        }
      }
      try source.waiter?.open()
    } catch {
      if Signals.stopSignal == nil { source.abort(with: error) }
      return
    }
    if let period = publishSettings.deduplicationPeriod {
      publishOnce(per: period, from: &source, publisher: publisher)
      return
    }
    while true {
      do throws(AMQPError) {
        try publisher.publish(&source)
        return
      } catch {
        // With --failed-to, the unconfirmed records are in that file by now. Reconnect for the rest of the input, which
        // would otherwise go to that file, too.
        guard let failedRecordsPath = publishSettings.input.failedRecordsPath, !source.hasStoppedReading,
          source.mayReconnectAtOnce(after: error)
        else {
          source.abort(with: error)
          return
        }
        source.recordReconnect()
        console.warning(
          "\(error.fullDescription); writing unconfirmed records to '\(failedRecordsPath)', "
            + "and reconnecting for the rest")
      }
    }
  }

  /// Replays the spool and publishes all tasks, and stores the tasks that the broker cannot accept now in the spool.
  private func publishOrSpool(
    from source: inout PublishInput, to queue: String, publisher: inout Publisher, brokers: BrokerList
  ) throws {
    let spool = publishSettings.spool.location(for: brokers.addresses[0])
    let report = SpoolReport(settings: settings, spool: spool)
    var spooledPublish = SpooledPublish(options: spoolOptions(for: spool), report: report.print)
    let limit = queuesToCount(forWorkQueue: queue).map {
      SpooledPublish.BacklogLimit(queues: $0, count: publishSettings.readyCountLimit)
    }
    do throws(SpoolingError) {
      let result = try spooledPublish.run(&source, using: &publisher, unless: limit)
      if case .skipped(let queue, let readyCount) = result {
        source.report.reportSkip(queue: queue, readyCount: readyCount)
      }
    } catch {
      let failure = Failure(error)
      source.abort(with: .spool(message: failure.message))
      try source.finish()
      let accepted = source.tally.publishedCount + source.tally.spooledCount
      let note = accepted > 0 ? "; published or spooled before that: \(NumberFormat.taskCount(accepted))" : ""
      throw Failure(failure.status, message: failure.message + report.directoryAdvice + note)
    }
  }

  /// Publishes the tasks in the spool, and no others (`--flush-spool`).
  private func flushSpool(publisher: inout Publisher, brokers: BrokerList) throws {
    let spool = publishSettings.spool.location(for: brokers.addresses[0])
    let report = SpoolReport(settings: settings, spool: spool)
    defer { report.reportOtherDefaultSpools() }
    guard !spool.isMissing else {
      let message = "nothing to publish: there is no spool '\(spool.directory)'"
      if publishSettings.spool.directory != nil {
        console.warning(message)
      } else {
        // A missing default spool is mentioned only at a terminal, because cron would mail the line after each run.
        console.debugOrTerminalNote(message)
      }
      return
    }
    let summary: SpoolReplay.Summary
    do throws(SpoolError) {
      summary = try SpoolReplay.flush(spoolOptions(for: spool), using: &publisher, report: report.print)
    } catch {
      throw Failure(error)
    }
    try report.finishFlush(summary, at: brokers.locations)
  }

  private func spoolOptions(for spool: SpoolLocation) -> SpoolOptions {
    // A process that holds the spool's lock and has the same options waits no longer than this for the broker.
    let lockTimeout = settings.connection.connectTimeout + publishSettings.confirmTimeout
    return SpoolOptions(
      directory: spool.directory, replayedDirectories: spool.directories, lockTimeout: lockTimeout)
  }

  /// Prints the result of a command that a signal has stopped, and ends the process by that signal.
  static func terminate(
    bySignal signal: Int32, at location: String, summary: String, output: OutputSettings
  ) -> Never {
    let message = "\(location): stopped by \(Signals.name(of: signal)): \(summary)"
    let exitCode = signalExitCodeBase + signal
    output.console.error(message, exitCode: exitCode)
    if output.isJSON { output.console.print([.error: message, .code: exitCode]) }
    Signals.die(by: signal)
  }

  /// Ends the process after a signal to stop, or after a write to stdout has failed.
  ///
  /// After EPIPE, which means that the reader of stdout has gone, the process ends by SIGPIPE and prints no error.
  private func exitAfterInterruption(source: inout PublishInput, brokers: BrokerList) throws -> Never {
    if let signal = Signals.stopSignal {
      // Records that were read and not published go to the file of --failed-to or the spool.
      source.abort(with: Publisher.interruptedError(signal: signal))
      try source.finish()
      let summary = source.tally.summaryAfterSignal
      Self.terminate(bySignal: signal, at: brokers.locations, summary: summary, output: settings.output)
    }
    guard let errorNumber = source.stdoutErrorNumber else {
      preconditionFailure("only a signal or a failure of stdout interrupts a publish")
    }
    let error = PublishError.output(SystemError(code: errorNumber))
    if isBatch { source.abort(with: error) }
    try source.finish()
    if errorNumber == EPIPE { Signals.die(by: SIGPIPE) }
    let summary =
      source.tally.failure(at: brokers.locations, isBatch: isBatch)?.message
      ?? "the task was \(source.tally.spooledCount > 0 ? "spooled" : "published")"
    console.error(isBatch ? summary : "\(error.sentence); \(summary)", exitCode: ExitStatus.ioError.rawValue)
    exit(ExitStatus.ioError.rawValue)
  }

  private func openInput(template: TaskTemplate, taskConsole: Console) throws -> PublishInput {
    let input = publishSettings.input
    let totalBytes = try input.checkFilesAndSumSizes()
    try input.checkTables()
    let hasInput = StandardStreams.stdinIsRedirected
    if let warning = try OptionalValueAdvice.warningAboutWait(settings, hasInput: hasInput) {
      console.warning(warning)
    }
    InputAdvice.warnAboutUnreadFile(settings, subcommand: "publish")
    let usesDefaultQueue =
      publishSettings.exchange == nil && template.routingKey == ConnectionSettings.defaultQueue
    let inputs = try input.loadInputs(
      taskWords: settings.operands, defaultBody: usesDefaultQueue ? "Hello World!" : nil, console: console)
    return PublishInput(
      reader: TaskReader(
        inputs: inputs, settings: input, template: template, hasQueueOption: settings.connection.queue != nil,
        console: taskConsole),
      report: PublishReport(settings: settings, console: taskConsole),
      failedRecordsFile: try FailedRecordsFile(input),
      progress: isBatch && settings.output.showsProgress ? PublishProgress(totalBytes: totalBytes) : nil)
  }

  private func outboxOptions(for brokers: BrokerList) throws -> OutboxOptions {
    var options = OutboxOptions(
      brokers: brokers,
      connectionOptions: settings.connection.connectionOptions(for: "publish", to: brokers, console: console))
    options.connectionOptions.rpcTimeout = publishSettings.confirmTimeout
    options.missingQueuePolicy = publishSettings.declaresMissingQueue ? .create : .resendIfExists
    options.newQueueType = try settings.connection.newQueueType()
    options.leavesHeadroom = true
    options.retryTimeout = publishSettings.retryTimeout
    // The retries that --wait implies are for an outage, which ends by itself.
    options.retriesDeniedPermissions =
      publishSettings.completionWait == .disabled || publishSettings.explicitRetryTimeout != nil
    // The limit of --wait never cuts a list short, but it holds for a broker that has not accepted the first task.
    options.startTimeout = publishSettings.completionWait.timeout
    // With a spool, a task that the broker nacks or blocks is stored there, so these longer waits are not needed.
    if !publishSettings.spool.isEnabled {
      // A task for an exchange is not retried, because the exchange's other queues would receive it again.
      options.leaderElectionTimeout = publishSettings.exchange == nil ? Self.leaderElectionTimeout : .zero
      options.blockedTimeout = publishSettings.retryTimeout
    }
    // The spool and --failed-to override --no-confirm, because only confirms show which tasks must be stored.
    options.usesConfirms =
      publishSettings.usesConfirms || publishSettings.spool.isEnabled
      || publishSettings.input.failedRecordsPath != nil
    options.allowsMultipleExchanges = publishSettings.input.isJSONLines || publishSettings.spool.isEnabled
    options.confirmTimeout = publishSettings.confirmTimeout
    return options
  }
}
