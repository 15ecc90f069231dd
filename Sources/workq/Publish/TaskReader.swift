internal import AMQP
internal import WorkQueue

/// Reads the records of `publish` and `call`, and turns them into tasks.
struct TaskReader: ~Copyable {
  var source: any RecordSource
  private let inputSettings: InputSettings
  private let template: TaskTemplate
  /// Whether `--queue` was given, in which case a JSON record that names another queue causes a warning.
  private let hasQueueOption: Bool
  private let console: Console
  private var messageIDs: MessageIDGenerator = MessageIDGenerator()
  private var hasReportedQueueOverride: Bool = false
  private var hasReportedWholeDelay: Bool = false

  init(
    inputs: [RecordReader.Input], settings inputSettings: InputSettings, template: TaskTemplate,
    hasQueueOption: Bool = false, console: Console
  ) {
    self.inputSettings = inputSettings
    self.template = template
    self.hasQueueOption = hasQueueOption
    self.console = console
    if let options = inputSettings.csvOptions {
      source = TableSource(inputs: inputs, options: options, console: console)
    } else {
      source = ListSource(inputs: inputs, settings: inputSettings, console: console)
    }
  }

  private mutating func makeEnvelope(from record: InputRecord) throws(JSONRecord.ParseError) -> Envelope {
    switch record.content {
    case .text where inputSettings.isJSONLines:
      return try JSONRecord.parseEnvelope(record.text, template: template, messageIDs: &messageIDs)
    case .text:
      return template.makeEnvelope(body: record.text, messageIDs: &messageIDs)
    case .object(let json):
      return template.makeEnvelope(body: json, messageIDs: &messageIDs)
    case .malformed(let reason):
      throw JSONRecord.ParseError(reason: reason)
    }
  }

  /// Turns the record that `source` has just returned into a task.
  ///
  /// - Throws: The reason why the record is not a valid task.
  mutating func makeTask(from record: InputRecord) throws(JSONRecord.ParseError) -> PublishTask {
    let recordNumber = source.recordNumber
    var envelope = try makeEnvelope(from: record)
    if hasQueueOption, !hasReportedQueueOverride, envelope.exchange.isEmpty,
      envelope.routingKey != template.routingKey
    {
      hasReportedQueueOverride = true
      console.warning(
        "record \(recordNumber) goes to the queue that it names, '\(envelope.routingKey)'; "
          + "--queue is only for records that name none (to use it: jq -c 'del(.queue)')")
    }
    if inputSettings.isJSONLines, !hasReportedWholeDelay, envelope.namedDelayQueue != nil {
      hasReportedWholeDelay = true
      console.info(
        "retries and delayed tasks wait for their whole delay again (for another delay, use --delay)")
    }
    if let queue = template.completionQueue {
      var headers = envelope.message.properties.headers ?? FieldTable()
      headers[TaskHeaders.waiter] = Completion.waiterHeader(taskNumber: recordNumber, queue: queue)
      envelope.message.properties.headers = headers
    }
    return PublishTask(
      number: recordNumber, envelope: envelope,
      inputRecord: inputSettings.failedRecordsPath == nil ? [] : record.text)
  }
}
