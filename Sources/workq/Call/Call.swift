internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The options that `workq call` has in addition to `PublishSettings`.
struct CallSettings: Equatable {
  /// The number of calls that may await their replies at the same time (`--jobs`).
  var concurrency: Int = 1
  /// How long each call waits for its reply.
  var timeout: Duration = .seconds(30)
}

/// `workq call`: sends tasks to a queue, and prints the replies of its workers.
///
/// It uses the reader and the publisher of `publish`. A `CallTracker` turns each task into a request, matches the replies
/// and applies the timeout, and `CallReport` prints the tracker's events.
struct Call {
  private static let stdoutBufferSize: Int = 65_536
  /// The time by which the timeouts for the broker exceed `--timeout`, so that a call's own timeout expires first.
  private static let brokerTimeoutMargin: Duration = .seconds(1)
  /// How long a call that has timed out waits for the count of consumers, which only improves its message.
  private static let consumerCountTimeout: Duration = .milliseconds(250)

  let settings: Settings

  func run() throws { try Publish.withGracefulStop(settings: settings, body: callAll) }

  private func callAll() throws {
    let input = settings.publish.input
    let console = settings.output.console
    let bufferedConsole = console.buffered(capacity: Self.stdoutBufferSize)
    let queue = try settings.connection.queueName()
    InputAdvice.warnAboutUnreadFile(settings, subcommand: "call")
    let inputs = try input.loadInputs(taskWords: settings.operands, defaultBody: nil, console: console)
    try input.checkFilesAndSumSizes()
    try input.checkTables()
    let template = try TaskTemplate(settings: settings.publish, queue: queue, console: console)
    let reader = TaskReader(inputs: inputs, settings: input, template: template, console: bufferedConsole)
    var connectionSettings = settings.connection
    connectionSettings.totalConnectTimeout = settings.call.timeout
    let brokers = try connectionSettings.resolveBrokers(console: console)
    let report = CallReport(settings: settings, console: bufferedConsole)
    let callOptions = CallOptions(
      queue: queue, concurrency: settings.call.concurrency, timeout: settings.call.timeout,
      isBatch: input.isBatch)
    var calls = CallTracker(source: reader, options: callOptions, report: report.handle)
    var publisher = Publisher(outboxOptions(for: brokers, console: console)) { event in
      if case .blocked(let reason, _) = event {
        // The warning names the call's timeout, which expires before the outbox's timeout.
        OutboxReport.report(.blocked(reason: reason, timeout: settings.call.timeout), to: console)
      } else {
        OutboxReport.report(event, to: console)
      }
    }
    do throws(AMQPError) {
      try publisher.publish(&calls)
    } catch {
      calls.abandonOpenCalls(because: error)
    }
    bufferedConsole.flush()
    if let signal = Signals.stopSignal {
      Publish.terminate(
        bySignal: signal, at: brokers.locations, summary: report.resultAfterSignal(of: calls),
        output: settings.output)
    }
    if !input.isBatch, calls.lastEndedCall?.result == .timedOut, settings.publish.exchange == nil {
      report.isQueueUnserved = checkIsUnserved(queue, by: publisher)
    }
    publisher.close()
    if let failure = report.failure(of: calls, at: brokers.locations) { throw failure }
  }

  /// Returns whether the broker says at once that the queue has no consumer.
  private func checkIsUnserved(_ queue: String, by publisher: borrowing Publisher) -> Bool {
    do throws(AMQPError) {
      let status = try publisher.fetchStatusIfConnected(ofQueue: queue, by: .after(Self.consumerCountTimeout))
      return status?.consumerCount == 0 && status?.mayBeFalselyEmpty == false
    } catch {
      settings.output.console.debug(error.fullDescription)
      return false
    }
  }

  private func outboxOptions(for brokers: BrokerList, console: Console) -> OutboxOptions {
    var options = OutboxOptions(
      brokers: brokers,
      connectionOptions: settings.connection.connectionOptions(for: "call", to: brokers, console: console))
    options.receivesReplies = true
    // Retries stop after nine tenths of the timeout, so that the last attempt leaves time for a reply.
    options.retryTimeout = min(settings.publish.retryTimeout, settings.call.timeout * 9 / 10)
    options.allowsMultipleExchanges = settings.publish.input.isJSONLines
    options.confirmTimeout = settings.call.timeout + Self.brokerTimeoutMargin
    options.connectionOptions.rpcTimeout = options.confirmTimeout
    return options
  }
}

extension TaskReader: CallSource {
  var lastRecordNumber: Int { source.recordNumber }

  mutating func readRequest() -> CallRequest {
    switch source.next(bufferedOnly: false) {
    case .end: return .end
    case .wouldBlock(let descriptor): return .wouldBlock(descriptor: descriptor)
    case .unreadable(_, let error): return .unreadableInput(error)
    case .record(let record):
      do throws(JSONRecord.ParseError) {
        return .task(try makeTask(from: record))
      } catch {
        return .invalidRecord(reason: error.reason)
      }
    }
  }
}

extension Call {
  static var subcommand: Subcommand {
    Subcommand(
      name: "call", summary: "Send tasks, and print the replies", operands: .taskWords,
      examples: """
        $ workq call -q thumb < cat.jpg > small.jpg
                                            send a file, and save the reply
        $ workq call -q geocode --lines -j 16 < addresses > places
                                            send one task per line, 16 at a time
        """,
      description: """
        workq sends a task to a queue, waits for the reply, and prints it unchanged. Workers reply if they \
        were started with `work --reply`; other programs can reply as in RabbitMQ's tutorial. The exit code \
        is that of the worker's command, or 75 if no reply arrives in time.
        `call` does not create the queue: if it is missing, the exit code is 65.
        To choose the broker, set --url or WORKQ_URL. To choose the queue, set --queue or WORKQ_QUEUE.
        """,
      optionGroups: { [callOptions, inputOptions, propertyOptions] },
      validate: { (settings) throws(UsageError) in
        try settings.publish.input.validate(
          taskWords: settings.operands, hasQueueOption: settings.connection.queue != nil)
      },
      run: { try Call(settings: $0).run() })
  }

  private static var callOptions: OptionGroup {
    OptionGroup(
      title: "Call options",
      options: [
        .value(
          "timeout", valueName: "duration", common: true, default: "30s",
          summary: "Maximum time to wait for a reply",
          details: "After that, the task expires, and is not retried.",
          apply: OptionValue.duration(aboveZero: true, atMost: DelayQueue.maxDelay) {
            $0.call.timeout = $1
          }),
        .value(
          "jobs", short: "j", valueName: "n", common: true, default: "1",
          summary: "Number of calls at a time", details: "At most 10000.",
          apply: OptionValue.integer(in: 1...10_000) { $0.call.concurrency = $1 }),
        .value(
          "retry-for", valueName: "duration", common: true,
          summary: "Keep trying for this long if sending fails",
          details: "A task that is sent again may run twice. workq stops trying shortly before --timeout.",
          apply: OptionValue.duration { $0.publish.explicitRetryTimeout = $1 }),
      ])
  }

  private static var inputOptions: OptionGroup {
    let input = Publish.inputOptions
    return OptionGroup(
      title: input.title,
      introduction: """
        To send many tasks, split the input with --lines, --null, --delimiter, --jsonl or --csv. Each part becomes \
        one task. Error messages call these parts records. The replies are printed in the order of the input, and \
        separated like the records. If a task fails, an empty reply is printed, and the reason on stderr.
        """,
      options: input.options.filter { $0.longName != "failed-to" })
  }

  /// The property options of `publish`, except for the properties that a call determines itself.
  private static var propertyOptions: OptionGroup {
    let excludedNames = ["persistent", "transient", "ttl", "delay", "correlation-id", "reply-to"]
    let properties = Publish.propertyOptions
    return OptionGroup(
      title: properties.title, introduction: properties.introduction,
      options: properties.options.filter { !excludedNames.contains($0.longName) })
  }
}
