internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The output for each task on stdout: nothing, unless requested or on a terminal.
struct PublishReport {
  let settings: Settings
  let console: Console

  func published(_ task: PublishTask) { accepted(task, "published", "[x] Sent") }

  /// The broker could not accept it now: it went to the spool.
  func spooled(_ task: PublishTask) { accepted(task, "spooled", "[ ] Spooled") }

  private func accepted(_ task: PublishTask, _ event: String, _ label: String) {
    if settings.output.isJSON {
      print(event, task.number, task.envelope)
    } else if settings.publish.printsID {
      console.print(task.envelope.message.properties.messageID ?? "")
    } else if !settings.publish.input.isBatch, Console.outputIsTerminal, !console.isQuiet {
      let (queue, isQueue) = (task.envelope.routingKey, task.envelope.exchange.isEmpty)
      // The first of several words may be meant as a queue.
      let isNamed = isQueue && (queue != ConnectionSettings.defaultQueue || settings.operands.count > 1)
      let target = isNamed ? " to \(Quoted.plain(queue))" : ""
      console.print(" \(label) \(Quoted.beginning(of: task.envelope.message.body))\(target)")
    }
  }

  /// A record was not published; without an envelope it is no task.
  func failed(_ number: Int, _ envelope: Envelope?, _ reason: String) {
    if settings.output.isJSON { print("failed", number, envelope, reason) }
  }

  /// Reports that nothing is published, because the limit of `--unless-waiting` is reached.
  func reportSkip(queue: String, waitingCount: Int) {
    reportSkip(
      "'\(queue)' already has \(NumberFormat.tasks(waitingCount)) waiting",
      [.event: "skipped", .queue: queue, .waiting: waitingCount])
  }

  /// Nothing is published, because of `--once-per`.
  func skipped(queue: String, publishedIn period: Duration, mark: String) {
    let advice = "(to allow it again: workq purge \(Quoted.shellWord(mark)))"
    reportSkip(
      "already published in the last \(period.formatted) \(advice)", [.event: "skipped", .queue: queue])
  }

  private func reportSkip(_ reason: String, _ object: JSONObject) {
    if console.isVerbose { console.debug("skipped: \(reason)") } else { console.note("skipped: \(reason)") }
    if settings.output.isJSON { console.print(object) }
  }

  private func print(_ event: String, _ number: Int, _ envelope: Envelope?, _ error: String? = nil) {
    let isQueue = envelope?.exchange.isEmpty == true
    let (exchange, key, message) = (envelope?.exchange, envelope?.routingKey, envelope?.message)
    let object: JSONObject = [
      .event: event, .record: settings.publish.input.isBatch ? number : nil, .queue: isQueue ? key : nil,
      .exchange: isQueue ? nil : exchange, .routingKey: isQueue ? nil : key,
      .messageID: message?.properties.messageID, .bytes: message?.body.count, .error: error,
    ]
    console.print(object.withFormerNames(of: .publish))
  }
}

/// The results of a command's tasks, in numbers.
struct PublishTally {
  /// Tasks that failed for the same reason.
  private struct Group {
    let error: PublishError
    var count = 0
    /// The first records, as ranges.
    var ranges: [ClosedRange<Int>] = []
  }

  var published = 0
  var spooled = 0
  private(set) var failed = 0
  /// For the first ten reasons.
  private var groups: [Group] = []
  /// Why the first input that could not be read completely could not.
  private(set) var unreadable: Failure?
  /// What ended the run before the end of the input.
  var end: PublishError?
  /// The first record that was not read, because the run ended.
  var firstUnread: Int?

  var first: PublishError? { groups.first?.error }

  mutating func failed(_ number: Int, _ error: AMQPError) {
    failed(number, .broker(error))
  }

  mutating func failed(_ number: Int, _ error: PublishError) {
    failed += 1
    let index = groups.firstIndex { $0.error.hasSameReason(as: error) } ?? groups.count
    if index == groups.count {
      guard index < 10 else { return }
      groups.append(Group(error: error))
    }
    groups[index].count += 1
    if let last = groups[index].ranges.last, last.upperBound == number - 1 {
      groups[index].ranges[groups[index].ranges.count - 1] = last.lowerBound...number
    } else if groups[index].ranges.count < 10 {
      groups[index].ranges.append(number...number)
    }
  }

  mutating func unreadable(_ input: RecordReader.Input, _ error: AMQPError) {
    guard unreadable == nil else { return }
    let isStandardInput = input == .standardInput && error.kind == .badFile
    unreadable = Failure(isStandardInput ? .ioError : ExitStatus(error.kind), error.sentence)
  }

  /// For a message: "records 2, 5-6 (the queue is full); record 9 (it is not a JSON object)".
  var failures: String {
    var parts = groups.map { group in
      // Those that were tried again failed later.
      let shown = group.ranges.sorted { $0.lowerBound < $1.lowerBound }.map {
        $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)"
      }
      let rest = group.count - group.ranges.reduce(0) { $0 + $1.count }
      let more = rest > 0 ? " and \(rest) more" : ""
      let noun = group.count == 1 ? "record" : "records"
      return "\(noun) \(shown.joined(separator: ", "))\(more) (\(group.error.detail))"
    }
    let rest = failed - groups.reduce(0) { $0 + $1.count }
    if rest > 0 { parts.append("\(rest) more for other reasons") }
    return parts.joined(separator: "; ")
  }
}

/// The result of a publish: an exit code, and a line if not all tasks were published.
extension PublishTally {
  /// Why the command fails; nil when all tasks were published or spooled.
  func failure(at location: String, isBatch: Bool, retries: Bool = true) -> Failure? {
    guard end != nil || failed > 0 || unreadable != nil else { return nil }
    guard isBatch else { return failureOfOnlyTask(at: location) }
    var why = unreadable?.message
    if let end {
      let isLost = end.brokerError?.kind == .lost && !retries
      let advice = isLost ? "to reconnect, use --retry-for" : end.brokerError.flatMap(Failure.hint)
      let hint = advice.map { " (\($0))" } ?? ""
      why = "\(end.sentence)\(hint)"
    }
    let counts = "\(published) published\(alsoSpooled), \(failed) not"
    return Failure(published + spooled > 0 ? .partial : status, summary("\(location): \(counts)", why))
  }

  /// What a publish has done that a signal has ended.
  var result: String {
    summary("\(published) of \(published + spooled + failed) published\(alsoSpooled)", nil)
  }

  private func summary(_ start: String, _ next: String?) -> String {
    [start, next, failed > 0 ? failures : nil, firstUnread.map(Self.unread(from:))].compactMap { $0 }
      .joined(separator: ": ")
  }

  static func unread(from record: Int) -> String { "the input was not read from record \(record) on" }

  private var alsoSpooled: String { spooled > 0 ? ", \(spooled) spooled" : "" }

  private func failureOfOnlyTask(at location: String) -> Failure? {
    guard let cause = end ?? first else { return unreadable }
    guard let error = cause.brokerError else { return Failure(cause.exitStatus, cause.sentence) }
    if end != nil {
      return Failure(AMQPError(error.kind, error.operation, first?.detail ?? error.detail), at: location)
    }
    let isAboutTask = error.isFromPublish
    guard isAboutTask || error.kind == .notFound else { return Failure(error, at: location) }
    let advice =
      switch error.kind {
      case .notFound: isAboutTask ? Failure.hint(error) : "to create it, leave out --no-declare"
      default: Failure.messageLimit(error)
      }
    let message = "\(location): not published: \(error.detail)"
    return Failure(status, advice.map { "\(message) (\($0))" } ?? message)
  }

  private var status: ExitStatus {
    (end ?? first)?.exitStatus ?? unreadable?.status ?? .ok
  }
}

/// The progress line of a bulk publish on a terminal, redrawn ten times a second at most.
struct PublishProgress {
  private static let interval = Duration.milliseconds(100)

  /// The total size of the inputs in bytes, if known.
  let totalBytes: Int?
  private let started = Instant.now
  private var nextDraw = Instant.now

  init(totalBytes: Int?) {
    self.totalBytes = totalBytes
  }

  mutating func update(published: Int, bytesRead: Int) {
    guard nextDraw.hasPassed else { return }
    nextDraw = .after(Self.interval)
    BottomLine.draw(line(published: published, bytesRead: bytesRead, elapsed: Instant.now - started))
  }

  /// The line: "12,345 published, 4,321/s, 56 %, 3 s left".
  func line(published: Int, bytesRead: Int, elapsed: Duration) -> String {
    let seconds = elapsed / .seconds(1)
    var parts = ["\(NumberFormat.grouped(published)) published"]
    if seconds > 0.5 { parts.append("\(NumberFormat.grouped(Int(Double(published) / seconds)))/s") }
    if let totalBytes, totalBytes > 0 {
      let share = min(1, Double(bytesRead) / Double(totalBytes))
      parts.append("\(Int(share * 100)) %")
      if share > 0.01 && seconds > 0.5 {
        parts.append("\(Int((seconds / share - seconds).rounded(.up))) s left")
      }
    }
    return parts.joined(separator: ", ")
  }

  /// The summary: "published 100,000 tasks in 6.3 s (15,873/s)".
  func summary(published: Int) -> String {
    let elapsed = Instant.now - started
    let rate = NumberFormat.grouped(Int(Double(published) / max(elapsed / .seconds(1), 0.001)))
    return "published \(NumberFormat.tasks(published)) in \(elapsed.formatted) (\(rate)/s)"
  }
}
