internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// `workq publish`: sends tasks to a queue or an exchange.
struct Publish {
  let settings: Settings

  private var publishSettings: PublishSettings { settings.publish }
  private var isBatch: Bool { publishSettings.input.isBatch }
  private var console: Console { settings.output.console }

  func run() throws { try Self.withGracefulStop(settings: settings, body: publishAll) }

  /// Runs a command so that a signal stops it in order; it ends the process if there is only one task, and no spool.
  static func withGracefulStop(settings: Settings, body: () throws -> Void) throws {
    let publish = settings.publish
    guard publish.input.isBatch || publish.spool.isEnabled || publish.completionTimeout != nil else {
      return try body()
    }
    let signals = try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP], interruptRequestsAfter: 2)
    try body()
    // Signals are caught until here.
    _ = signals.readSignals()
  }

  private func publishAll() throws {
    let brokers = try settings.connection.resolveBrokers(console: console)
    let options = try outboxOptions(for: brokers)
    let isBridged = publishSettings.spool.isEnabled && !Console.stderrIsTerminal
    func report(_ event: OutboxEvent) {
      switch event {
      // Cron need not mail an alarm that the spool bridges.
      case .blocked where isBridged, .unblocked where isBridged: break
      default: Self.report(event, to: console)
      }
      if case .queueSetup(.created(let queue)) = event { printAdvice(forCreatedQueue: queue) }
    }
    var publisher = Publisher(options, report: report)
    defer { publisher.close() }
    if publishSettings.spool.onlyFlushes { return try flushSpool(publisher: &publisher, brokers: brokers) }
    let queue = try settings.connection.queueName()
    var template = try TaskTemplate(settings: publishSettings, queue: queue, console: console)
    let wait = publishSettings.completionTimeout.map { _ in
      PublishWait(
        settings: settings,
        waiter: TaskWaiter(workQueue: queue, brokers: brokers, options: options.connectionOptions))
    }
    template.completionQueue = wait?.waiter.completionQueue
    let spool =
      publishSettings.spool.isEnabled ? publishSettings.spool.location(for: brokers.addresses[0]) : nil
    // The last that can fail before the start, because it reads stdin.
    var source = try openInput(template: template)
    source.waiter = wait?.waiter
    let counted = publishSettings.skipThreshold.map { _ in
      // Tasks with the same delay count, too.
      let delays = publishSettings.hasDelay ? [publishSettings.delay ?? .zero] : []
      return QueueFamily(workQueue: queue, delays: delays, now: WallClock.secondsSince1970).filtered(
        byRoles: .work, .delay)
    }
    if let spool {
      try publishOrSpool(from: &source, publisher: &publisher, spool: spool, countedQueues: counted)
    } else {
      publishDirectly(from: &source, publisher: &publisher, countedQueues: counted)
    }
    if let signal = Signals.stopSignal {
      // Records that were read and not published go to the file of --failed-to or the spool.
      source.abort(with: Publisher.interruptedError(signal: signal))
      try source.finish()
      Self.terminate(
        bySignal: signal, at: brokers.locations, summary: source.tally.summaryAfterSignal,
        output: settings.output)
    }
    if let code = source.stdoutErrorNumber {
      try exitAfterStdoutError(source: &source, errorNumber: code, brokers: brokers)
    }
    var failure = source.tally.failure(
      at: brokers.locations, isBatch: isBatch, isRetryEnabled: publishSettings.retryTimeout > .zero)
    do throws(Failure) {
      try source.finish()
    } catch {
      throw Failure(
        error.status, message: [error.message, failure?.message].compactMap { $0 }.joined(separator: "; "))
    }
    if failure == nil, let progress = source.progress {
      let spooled = source.tally.spooledCount
      let others = spooled > 0 ? "; \(NumberFormat.taskCount(spooled)) spooled" : ""
      console.warning(progress.summary(published: source.tally.publishedCount) + others)
    }
    if source.tally.abortError == nil, let wait {
      publisher.close()
      if source.tally.publishedCount == 0 {
        wait.waiter.deleteQueueAndClose(connectIfNeeded: true)
      } else {
        failure = wait.waitForCompletions(at: brokers.locations, publishFailure: failure)
      }
    }
    if let failure { throw failure }
    // The reader of our output need not wait until the connection is closed.
    StandardStreams.closeStdout()
  }

  /// Publishes all tasks, or nothing when too many are waiting in the counted queues.
  private func publishDirectly(
    from source: inout PublishInput, publisher: inout Publisher, countedQueues counted: QueueFamily?
  ) {
    do throws(AMQPError) {
      if let counted {
        let waitingCount = try publisher.fetchReadyCount(in: counted)
        guard waitingCount < publishSettings.waitingLimit else {
          return source.report.reportSkip(queue: counted.workQueue, waitingCount: waitingCount)
        }
      }
      if let queue = source.waiter?.completionQueue { try publisher.declareCompletionQueue(queue) }
    } catch {
      if Signals.stopSignal == nil { source.abort(with: error) }
      return
    }
    if let period = publishSettings.deduplicationPeriod {
      return publishOnce(per: period, from: &source, publisher: publisher)
    }
    while true {
      do throws(AMQPError) {
        return try publisher.publish(&source)
      } catch {
        // What was not confirmed is in the file of --failed-to; the rest of the input need not get there.
        guard let failedTo = publishSettings.input.failedRecordsPath, !source.hasStoppedReading,
          source.mayReconnectAtOnce(after: error)
        else { return source.abort(with: error) }
        source.recordReconnect()
        console.warning(
          "\(error.fullDescription); writing unconfirmed records to '\(failedTo)', and reconnecting for the rest"
        )
      }
    }
  }

  private func publishOrSpool(
    from source: inout PublishInput, publisher: inout Publisher, spool: SpoolLocation,
    countedQueues counted: QueueFamily?
  ) throws {
    let report = SpoolReport(settings: settings, spool: spool)
    var spooled = SpooledPublish(options: spoolOptions(for: spool), report: report.print)
    let limit = counted.map { SpooledPublish.BacklogLimit(queues: $0, count: publishSettings.waitingLimit) }
    do throws(SpoolingError) {
      let result = try spooled.run(&source, using: &publisher, unless: limit)
      if case .skipped(let queue, let waitingCount) = result {
        source.report.reportSkip(queue: queue, waitingCount: waitingCount)
      }
    } catch {
      let failure = Failure(error)
      source.abort(with: .spool(message: failure.message))
      try source.finish()
      let accepted = source.tally.publishedCount + source.tally.spooledCount
      let note = accepted > 0 ? "; published or spooled before that: \(NumberFormat.taskCount(accepted))" : ""
      throw Failure(failure.status, message: failure.message + note)
    }
  }

  private func flushSpool(publisher: inout Publisher, brokers: BrokerList) throws {
    let spool = publishSettings.spool.location(for: brokers.addresses[0])
    guard !spool.isMissing else {
      let message = "nothing to publish: there is no spool '\(spool.directory)'"
      if publishSettings.spool.directory != nil { return console.warning(message) }
      // Cron stays silent.
      return console.isVerbose ? console.debug(message) : console.terminalNote(message)
    }
    let report = SpoolReport(settings: settings, spool: spool)
    let summary: SpoolReplay.Summary
    do throws(SpoolError) {
      summary = try SpoolReplay.flush(spoolOptions(for: spool), using: &publisher, report: report.print)
    } catch {
      throw Failure(error)
    }
    try report.finishFlush(summary, at: brokers.locations)
  }

  private func spoolOptions(for spool: SpoolLocation) -> SpoolOptions {
    // A process that holds the lock and has the same options waits no longer than this for the broker.
    let lockTimeout = settings.connection.connectTimeout + publishSettings.confirmTimeout
    return SpoolOptions(
      directory: spool.directory, replayedDirectories: spool.directories, lockTimeout: lockTimeout)
  }

  /// Prints the result of a command that a signal has stopped, and ends it by the signal.
  static func terminate(
    bySignal signal: Int32, at location: String, summary result: String, output: OutputSettings
  ) -> Never {
    let message = "\(location): stopped by \(Signals.name(of: signal)): \(result)"
    output.console.error(message, exitCode: 128 + signal)
    if output.isJSON { output.console.print([.error: message, .code: 128 + signal]) }
    Signals.die(by: signal)
  }

  /// Ends the command when stdout cannot be written; silently when its reader is gone.
  private func exitAfterStdoutError(source: inout PublishInput, errorNumber code: Int32, brokers: BrokerList)
    throws -> Never
  {
    let error = PublishError.output(SystemError(code: code))
    if isBatch { source.abort(with: error) }
    try source.finish()
    if code == EPIPE { Signals.die(by: SIGPIPE) }
    let fate =
      source.tally.failure(at: brokers.locations, isBatch: isBatch)?.message
      ?? "the task was \(source.tally.spooledCount > 0 ? "spooled" : "published")"
    console.error(isBatch ? fate : "\(error.sentence); \(fate)", exitCode: ExitStatus.ioError.rawValue)
    exit(ExitStatus.ioError.rawValue)
  }

  private func openInput(template: TaskTemplate) throws -> PublishInput {
    let input = publishSettings.input
    let size = try input.checkFilesAndSumSizes()
    let hasInput = StandardStreams.stdinIsRedirected
    if let warning = try OptionalValueAdvice.warningAboutWait(settings, hasInput: hasInput) {
      console.warning(warning)
    }
    let hasDefault = publishSettings.exchange == nil && template.routingKey == ConnectionSettings.defaultQueue
    let inputs = try input.resolveInputs(
      taskWords: settings.operands, defaultBody: hasDefault ? "Hello World!" : nil, console: console)
    let console = console.recordingStdoutError()
    return PublishInput(
      reader: TaskReader(
        inputs: inputs, settings: input, template: template, hasQueueOption: settings.connection.queue != nil,
        console: console),
      report: PublishReport(settings: settings, console: console),
      failedRecordsFile: try FailedRecordsFile(input),
      progress: isBatch && settings.output.showsProgress ? PublishProgress(totalBytes: size) : nil)
  }

  private func outboxOptions(for brokers: BrokerList) throws -> OutboxOptions {
    var options = OutboxOptions(
      brokers: brokers,
      connectionOptions: settings.connection.connectionOptions(for: "publish", console: console))
    // That of --wait holds for the whole command.
    let limit = publishSettings.completionTimeout.flatMap(\.self) ?? .seconds(Int.max)
    let confirmTimeout = min(publishSettings.confirmTimeout, limit)
    options.connectionOptions.rpcTimeout = confirmTimeout
    options.missingQueuePolicy = publishSettings.declaresMissingQueue ? .create : .resendIfExists
    options.newQueueType = try settings.connection.newQueueType()
    options.leavesHeadroom = true
    options.retryTimeout = min(publishSettings.retryTimeout, limit)
    // The spool takes what a queue declines.
    if !publishSettings.spool.isEnabled {
      // Other queues of an exchange would get the task again.
      options.leaderElectionTimeout = publishSettings.exchange == nil ? .seconds(1) : .zero
      options.blockedTimeout = publishSettings.retryTimeout
    }
    // Without confirms it is unknown what must be stored.
    options.usesConfirms =
      publishSettings.usesConfirms || publishSettings.spool.isEnabled
      || publishSettings.input.failedRecordsPath != nil
    options.allowsMultipleExchanges = publishSettings.input.isJSONLines || publishSettings.spool.isEnabled
    options.confirmTimeout = confirmTimeout
    return options
  }

  /// Says what may not be meant by a publish that has created its queue, also in a script: that happens once.
  private func printAdvice(forCreatedQueue queue: String) {
    if !Console.stderrIsTerminal {
      for note in settings.terminalNotes { console.info(note) }
    }
    guard publishSettings.properties.priority ?? 0 > 0 else { return }
    let name = Quoted.shellWord(queue)
    console.info(
      "--priority has an effect only if '\(queue)' is a quorum queue or has priorities (to add them: workq "
        + "purge --delete \(name) && workq declare --max-priority 10 \(name); then publish the task again)")
  }

  static func report(_ event: OutboxEvent, to console: Console) {
    switch event {
    case .connected(let broker, let address):
      console.debug("connected to \(broker) at \(address.location)")
    case .declaring(let queue):
      console.debug("queue '\(queue)' does not exist; declaring it, and publishing again")
    case .queueSetup(.mayIgnoreQuorumArguments): break  // workers print it
    case .queueSetup(let event): event.report(to: console)
    case .blocked(let reason, let timeout):
      console.warning(
        "the broker blocks publishers (\(ResourceAlarm.description(of: reason))); waiting up to \(timeout.formatted)"
      )
    case .unblocked:
      console.warning("the broker accepts tasks again")
    case .nacked(let reason, let timeout):
      console.warning("the broker refused a task: \(reason); trying again for up to \(timeout.formatted)")
    case .disconnected(let error, let unconfirmed, let retry):
      let again = unconfirmed > 0 ? "; unconfirmed tasks (\(unconfirmed)) will be sent again" : ""
      let next = retry == .zero ? "trying the next broker" : "trying again in \(retry.formatted)"
      console.warning("\(error.fullDescription); \(next)\(again)")
    }
  }
}
