internal import WorkQueue

/// Prints the result of each task on stdout, if an option asks for that or a single task is published at a terminal.
struct PublishReport {
  let settings: Settings
  let console: Console

  func reportPublished(_ task: PublishTask) { reportAccepted(task, event: "published", label: "[x] Sent") }

  /// Reports a task that was stored in the spool, because the broker could not accept it now.
  func reportSpooled(_ task: PublishTask) { reportAccepted(task, event: "spooled", label: "[ ] Spooled") }

  private func reportAccepted(_ task: PublishTask, event: String, label: String) {
    if settings.output.isJSON {
      printJSON(event: event, recordNumber: task.number, envelope: task.envelope)
    } else if settings.publish.printsID {
      console.print(task.envelope.message.properties.messageID ?? "")
    } else if !settings.publish.input.isBatch, Console.stdoutIsTerminal, !console.isQuiet {
      let queue = task.envelope.routingKey
      let goesToQueue = task.envelope.exchange.isEmpty
      // The default queue is named only after several words, because the user may have meant the first word as a queue.
      let namesQueue =
        goesToQueue && (queue != ConnectionSettings.defaultQueue || settings.operands.count > 1)
      let target = namesQueue ? " to \(Quoted.escaped(queue))" : ""
      console.print(" \(label) \(Self.sentText(of: task.envelope.message.body))\(target)")
    }
  }

  /// Tells a person when the last task of `--delay` is due, except with `--jsonl`, whose records can have other delays.
  func reportDueTime() {
    guard settings.publish.hasDelay, let delay = settings.publish.delay.map(DelayQueue.roundedDelay) else {
      return
    }
    guard Console.stdoutIsTerminal, !settings.publish.input.isJSONLines else { return }
    let due = WallClock.localTime(
      secondsSince1970: WallClock.secondsSince1970 + Int(delay.components.seconds))
    console.terminalNote("due in \(delay.formatted), on \(due.date) at \(due.timeOfDay)")
  }

  /// Returns a body as the tutorial's publisher prints it, or both ends of a long body with its length.
  static func sentText(of body: [UInt8]) -> String {
    let maxBytes = 100
    guard body.count > maxBytes else { return Quoted.bytes(body) }
    return "\(TaskName.quoted(body, width: maxBytes)) (\(NumberFormat.grouped(body.count)) bytes)"
  }

  /// Reports a record that was not published; `envelope` is nil if the record is not a valid task.
  func reportFailed(recordNumber: Int, envelope: Envelope?, reason: String) {
    guard settings.output.isJSON else { return }
    printJSON(event: "failed", recordNumber: recordNumber, envelope: envelope, error: reason)
  }

  /// Reports that nothing is published, because the limit of `--unless-waiting` is reached.
  func reportSkip(queue: String, readyCount: Int) {
    reportSkip(
      reason: "'\(queue)' already has \(NumberFormat.taskCount(readyCount)) waiting",
      json: [.event: "skipped", .queue: queue, .waiting: readyCount])
  }

  /// Reports that nothing is published, because an equal task was published within the period of `--once-per`.
  func reportDuplicate(queue: String, period: Duration, tokenQueue: String) {
    let advice =
      "(to allow it again: \(settings.connection.suggestedCommand("purge", Quoted.queueArgument(tokenQueue))))"
    reportSkip(
      reason: "already published in the last \(period.formatted) \(advice)",
      json: [.event: "skipped", .queue: queue])
  }

  private func reportSkip(reason: String, json object: JSONObject) {
    console.debugOrTerminalNote("skipped: \(reason)")
    if settings.output.isJSON { console.print(object) }
  }

  private func printJSON(event: String, recordNumber: Int, envelope: Envelope?, error: String? = nil) {
    let goesToQueue = envelope?.exchange.isEmpty == true
    console.print([
      .event: event, .record: settings.publish.input.isBatch ? recordNumber : nil,
      .queue: goesToQueue ? envelope?.routingKey : nil, .exchange: goesToQueue ? nil : envelope?.exchange,
      .routingKey: goesToQueue ? nil : envelope?.routingKey,
      .messageID: envelope?.message.properties.messageID, .bytes: envelope?.message.body.count, .error: error,
    ])
  }
}

extension Console {
  /// Reports a detail with `--verbose`, and otherwise only at a terminal.
  func debugOrTerminalNote(_ text: String) { if isVerbose { debug(text) } else { terminalNote(text) } }
}
