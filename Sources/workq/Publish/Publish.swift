internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// `workq publish`: sends tasks to a queue or an exchange.
struct Publish {
  let settings: Settings

  private var publish: PublishSettings { settings.publish }
  private var isBatch: Bool { publish.input.isBatch }
  private var console: Console { settings.output.console }

  func run() throws { try Self.stoppingInOrder(settings, publishAll) }

  /// Runs a command so that a signal stops it in order; it ends the process if there is only one task, and no spool.
  static func stoppingInOrder(_ settings: Settings, _ body: () throws -> Void) throws {
    let publish = settings.publish
    guard publish.input.isBatch || publish.spool.isUsed || publish.wait != nil else { return try body() }
    let signals = try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP], interruptRequestsAfter: 2)
    try body()
    // Signals are caught until here.
    _ = signals.readSignals()
  }

  private func publishAll() throws {
    let brokers = try settings.connection.resolveBrokers(console: console)
    let options = try outboxOptions(brokers)
    let isBridged = publish.spool.isUsed && !Console.errorIsTerminal
    func report(_ event: OutboxEvent) {
      switch event {
      // Cron need not mail an alarm that the spool bridges.
      case .blocked where isBridged, .unblocked where isBridged: break
      default: Self.report(event, console)
      }
      if case .queueSetup(.created(let queue)) = event { advise(onNew: queue) }
    }
    var publisher = Publisher(options, report: report)
    defer { publisher.close() }
    if publish.spool.onlyFlushes { return try flush(&publisher, brokers) }
    let queue = try settings.connection.queueName()
    var template = try TaskTemplate(publish, queue: queue, console)
    let wait = publish.wait.map { _ in
      PublishWait(settings: settings, waiter: TaskWaiter(queue, on: brokers, options.connection))
    }
    template.ends = wait?.waiter.queue
    let spool = publish.spool.isUsed ? publish.spool.location(for: brokers.addresses[0]) : nil
    // The last that can fail before the start, because it reads stdin.
    var source = try source(template)
    source.waiter = wait?.waiter
    let counted = publish.unlessWaiting.map { _ in
      // Tasks with the same delay count, too.
      let delays = publish.hasDelay ? [publish.delay ?? .zero] : []
      return QueueFamily(queue: queue, delays: delays, now: WallClock.secondsSince1970).only(.work, .delay)
    }
    if let spool {
      try send(&source, &publisher, spool, counted)
    } else {
      send(&source, &publisher, counted)
    }
    if let signal = Signals.stopSignal {
      // Records that were read and not published go to the file of --failed-to or the spool.
      source.ended(by: Publisher.stopped(by: signal))
      try source.finish()
      Self.end(by: signal, at: brokers.locations, source.tally.result, settings.output)
    }
    if let code = source.outputError { try end(&source, byOutput: code, brokers) }
    var failure = source.tally.failure(
      at: brokers.locations, isBatch: isBatch, retries: publish.retryFor > .zero)
    do throws(Failure) {
      try source.finish()
    } catch {
      throw Failure(
        error.status, [error.message, failure?.message].compactMap { $0 }.joined(separator: "; "))
    }
    if failure == nil, let progress = source.progress {
      let spooled = source.tally.spooled
      let others = spooled > 0 ? "; \(NumberFormat.tasks(spooled)) spooled" : ""
      console.warning(progress.summary(published: source.tally.published) + others)
    }
    if source.tally.end == nil, let wait {
      publisher.close()
      if source.tally.published == 0 {
        wait.waiter.close(connects: true)
      } else {
        failure = wait.run(at: brokers.locations, after: failure)
      }
    }
    if let failure { throw failure }
    // The reader of our output need not wait until the connection is closed.
    StandardStreams.closeStdout()
  }

  /// Publishes all tasks, or nothing when too many are waiting in the counted queues.
  private func send(_ source: inout PublishInput, _ publisher: inout Publisher, _ counted: QueueFamily?) {
    do throws(AMQPError) {
      if let counted {
        let waitingCount = try publisher.waiting(in: counted)
        guard waitingCount < publish.waitingLimit else {
          return source.report.reportSkip(queue: counted.queue, waitingCount: waitingCount)
        }
      }
      if let queue = source.waiter?.queue { try publisher.declareEnds(queue) }
    } catch {
      if Signals.stopSignal == nil { source.ended(by: error) }
      return
    }
    if let period = publish.oncePeriod { return publishOnce(in: period, &source, publisher) }
    while true {
      do throws(AMQPError) {
        return try publisher.publish(&source)
      } catch {
        // What was not confirmed is in the file of --failed-to; the rest of the input need not get there.
        guard let failedTo = publish.input.failedTo, !source.isAtEnd, source.mayConnectAgain(after: error)
        else { return source.ended(by: error) }
        source.recordReconnect()
        console.warning(
          "\(error.sentence); writing unconfirmed records to '\(failedTo)', and reconnecting for the rest")
      }
    }
  }

  private func send(
    _ source: inout PublishInput, _ publisher: inout Publisher, _ spool: SpoolLocation,
    _ counted: QueueFamily?
  ) throws {
    let report = SpoolReport(settings: settings, spool: spool)
    var spooled = SpooledPublish(options: spoolOptions(for: spool), report: report.print)
    let limit = counted.map { SpooledPublish.WaitingLimit(queues: $0, count: publish.waitingLimit) }
    do throws(SpoolingError) {
      let result = try spooled.run(&source, using: &publisher, unless: limit)
      if case .skipped(let queue, let waitingCount) = result {
        source.report.reportSkip(queue: queue, waitingCount: waitingCount)
      }
    } catch {
      let failure = Failure(error)
      source.ended(by: .spool(message: failure.message))
      try source.finish()
      let accepted = source.tally.published + source.tally.spooled
      let note = accepted > 0 ? "; published or spooled before that: \(NumberFormat.tasks(accepted))" : ""
      throw Failure(failure.status, failure.message + note)
    }
  }

  private func flush(_ publisher: inout Publisher, _ brokers: BrokerList) throws {
    let spool = publish.spool.location(for: brokers.addresses[0])
    guard !spool.isMissing else {
      let message = "nothing to publish: there is no spool '\(spool.directory)'"
      if publish.spool.directory != nil { return console.warning(message) }
      // Cron stays silent.
      return console.isVerbose ? console.debug(message) : console.note(message)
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
    let lockTimeout = settings.connection.connectTimeout + publish.confirmTimeout
    return SpoolOptions(
      directory: spool.directory, replayedDirectories: spool.directories, lockTimeout: lockTimeout)
  }

  /// Prints the result of a command that a signal has stopped, and ends it by the signal.
  static func end(
    by signal: Int32, at location: String, _ result: String, _ output: OutputSettings
  ) -> Never {
    let message = "\(location): stopped by \(Signals.name(of: signal)): \(result)"
    output.console.error(message, 128 + signal)
    if output.isJSON { output.console.print([.error: message, .code: 128 + signal]) }
    Signals.die(by: signal)
  }

  /// Ends the command when stdout cannot be written; silently when its reader is gone.
  private func end(_ source: inout PublishInput, byOutput code: Int32, _ brokers: BrokerList) throws -> Never
  {
    let error = PublishError.output(SystemError(code: code))
    if isBatch { source.ended(by: error) }
    try source.finish()
    if code == EPIPE { Signals.die(by: SIGPIPE) }
    let fate =
      source.tally.failure(at: brokers.locations, isBatch: isBatch)?.message
      ?? "the task was \(source.tally.spooled > 0 ? "spooled" : "published")"
    console.error(isBatch ? fate : "\(error.sentence); \(fate)", ExitStatus.ioError.rawValue)
    exit(ExitStatus.ioError.rawValue)
  }

  private func source(_ template: TaskTemplate) throws -> PublishInput {
    let input = publish.input
    let size = try input.checkFiles()
    let hasInput = StandardStreams.stdinIsRedirected
    if let warning = try OptionalValueAdvice.warningAboutWait(settings, hasInput: hasInput) {
      console.warning(warning)
    }
    let hasDefault = publish.exchange == nil && template.routingKey == ConnectionSettings.defaultQueue
    let inputs = try input.inputs(settings.operands, orDefault: hasDefault ? "Hello World!" : nil, console)
    let console = console.keepingFailure()
    return PublishInput(
      TaskReader(inputs, input, template, hasQueue: settings.connection.queue != nil, console),
      PublishReport(settings: settings, console: console), failures: try FailedRecords(input),
      progress: isBatch && settings.output.hasProgress ? PublishProgress(totalBytes: size) : nil)
  }

  private func outboxOptions(_ brokers: BrokerList) throws -> OutboxOptions {
    var options = OutboxOptions(
      brokers, settings.connection.connectionOptions(for: "publish", console: console))
    // That of --wait holds for the whole command.
    let limit = publish.wait.flatMap(\.self) ?? .seconds(Int.max)
    let confirmTimeout = min(publish.confirmTimeout, limit)
    options.connection.rpcTimeout = confirmTimeout
    options.missingQueue = publish.declares ? .create : .check
    options.newQueueType = try settings.connection.newQueueType()
    options.leavesHeadroom = true
    options.retryTimeout = min(publish.retryFor, limit)
    // The spool takes what a queue declines.
    if !publish.spool.isUsed {
      // Other queues of an exchange would get the task again.
      options.electionTime = publish.exchange == nil ? .seconds(1) : .zero
      options.blockedTimeout = publish.retryFor
    }
    // Without confirms it is unknown what must be stored.
    options.confirms = publish.confirms || publish.spool.isUsed || publish.input.failedTo != nil
    options.mixesExchanges = publish.input.isJSON || publish.spool.isUsed
    options.confirmTimeout = confirmTimeout
    return options
  }

  /// Says what may not be meant by a publish that has created its queue, also in a script: that happens once.
  private func advise(onNew queue: String) {
    if !Console.errorIsTerminal {
      for note in settings.notes { console.info(note) }
    }
    guard publish.properties.priority ?? 0 > 0 else { return }
    let name = Quoted.shellWord(queue)
    console.info(
      "--priority has an effect only if '\(queue)' is a quorum queue or has priorities (to add them: workq "
        + "purge --delete \(name) && workq declare --max-priority 10 \(name); then publish the task again)")
  }

  static func report(_ event: OutboxEvent, _ console: Console) {
    switch event {
    case .connected(let broker, let address):
      console.debug("connected to \(broker) at \(address.location)")
    case .declaring(let queue):
      console.debug("queue '\(queue)' does not exist; declaring it, and publishing again")
    case .queueSetup(.mayIgnoreQuorumArguments): break  // workers print it
    case .queueSetup(let event): event.report(to: console)
    case .blocked(let reason, let timeout):
      console.warning(
        "the broker blocks publishers (\(Alarm.description(of: reason))); waiting up to \(timeout.formatted)")
    case .unblocked:
      console.warning("the broker accepts tasks again")
    case .declined(let reason, let timeout):
      console.warning("the broker refused a task: \(reason); trying again for up to \(timeout.formatted)")
    case .disconnected(let error, let unconfirmed, let retry):
      let again = unconfirmed > 0 ? "; unconfirmed tasks (\(unconfirmed)) will be sent again" : ""
      let next = retry == .zero ? "trying the next broker" : "trying again in \(retry.formatted)"
      console.warning("\(error.sentence); \(next)\(again)")
    }
  }
}
