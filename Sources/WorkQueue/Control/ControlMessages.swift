package import AMQP
internal import SystemSupport

/// What the workers of a queue are asked by `ps`, `cancel` and `pause`.
///
/// A request has everything in its headers, because a broker with an alarm lets a message without a body pass. Workers
/// ignore requests that they do not know.
package struct ControlRequest: Equatable, Sendable {
  package enum Kind: String, Sendable {
    /// Which tasks do you have whose message ids begin so?
    case list
    /// Stop the tasks with this message id, and park them.
    case cancel
    /// Start no tasks for some seconds; the argument names the process that asks.
    case pause
    /// Start tasks again; the argument is the same.
    case resume
  }

  let kind: Kind
  let argument: String

  private static let kindHeader = "x-workq-request"
  private static let argumentHeader = "x-workq-argument"
  /// A worker answers at once, or is not there.
  private static let timeToLive = Duration.seconds(10)

  /// The exchange that every virtual host has, and the routing key of a queue's workers, or of all.
  static let exchange = "amq.direct"
  static func routingKey(forQueue queue: String?) -> String { queue.map { "workq.\($0)" } ?? "workq" }

  init(_ kind: Kind, argument: String = "") { (self.kind, self.argument) = (kind, argument) }

  package var message: Message {
    // A pause also stays in a `PauseMarkerQueue`, for workers that start meanwhile.
    var properties = Message.Properties(deliveryMode: kind == .pause ? .persistent : .transient)
    properties.replyTo = DirectReply.pseudoQueue
    properties.expiration = kind == .pause ? nil : "\(Self.timeToLive.milliseconds)"
    properties.headers = [Self.kindHeader: .text(kind.rawValue), Self.argumentHeader: .verbatim(argument)]
    return Message(body: [], properties: properties)
  }

  /// nil for a message that is no request, or one of a later version.
  package init?(_ message: Message) {
    let headers = message.properties.headers
    guard let kind = headers?[Self.kindHeader]?.text.flatMap({ Kind(rawValue: $0) }) else { return nil }
    self.init(kind, argument: headers?[Self.argumentHeader]?.verbatimText ?? "")
    if kind == .cancel, argument.isEmpty { return nil }
  }
}

/// What a worker answers: itself, and its tasks.
package struct ControlReply: Equatable, Sendable {
  package var host = ""
  package var pid = 0
  /// Tells it from others: in containers, several processes can have the same host name and number.
  package var instanceID = 0
  package var workerID: String { "\(host):\(pid):\(instanceID)" }
  /// What it works on; nil for workers of earlier versions.
  package var queue: String?
  /// Whether the broker counts it as a consumer.
  package var isConsuming = false
  /// Whether a request has paused it.
  package var isPaused = false
  /// How many ends of tasks it has still to say (`publish --wait`), at least; nil for workers of earlier versions, which say none.
  package var pendingCompletionCount: Int?
  /// Number of running tasks, with those that are left over from a lost connection, and of those that have not started.
  package var (runningCount, prefetchedCount) = (0, 0)
  package var tasks: [ControlTaskInfo] = []
  /// Whether the tasks are further ones of the answer before.
  package var isContinuation = false

  package init() {}

  private static let replyHeader = "x-workq-answer"
  /// Headers must fit into one frame.
  private static let maxTaskListSize = 65_536

  /// The answer as headers of JSON: as many messages as its tasks need.
  package var messages: [Message] {
    var (lists, size) = ([[JSONValue]()], 0)
    for value in tasks.map(\.json) {
      let length = value.encodedBytes.count + 1
      if size > 0, size + length > Self.maxTaskListSize { (lists, size) = (lists + [[]], 0) }
      lists[lists.count - 1].append(value)
      size += length
    }
    return lists.enumerated().map { message(tasks: $1, isContinuation: $0 > 0) }
  }

  private func message(tasks: [JSONValue], isContinuation isRest: Bool) -> Message {
    let value = JSONValue(omittingNil: [
      "host": host, "pid": pid, "instance": instanceID, "queue": queue, "consuming": isConsuming,
      "paused": isPaused, "ends": pendingCompletionCount, "running": runningCount, "waiting": prefetchedCount,
      "rest": isRest,
      "tasks": JSONValue.array(tasks),
    ])
    var properties = Message.Properties(deliveryMode: .transient)
    properties.headers = [Self.replyHeader: .octets(value.encodedBytes)]
    return Message(body: [], properties: properties)
  }

  /// nil for a message that is no answer.
  package init?(_ message: Message) {
    guard let text = message.properties.headers?[Self.replyHeader]?.verbatimText,
      let values = try? JSONParser.parse(Array(text.utf8)), let host = values["host"]?.text,
      let pid = values["pid"]?.intValue
    else { return nil }
    (self.host, self.pid, instanceID) = (host, pid, values["instance"]?.intValue ?? 0)
    (queue, pendingCompletionCount) = (values["queue"]?.text, values["ends"]?.intValue)
    isContinuation = values["rest"] == .boolean(true)
    (isConsuming, isPaused) = (values["consuming"] == .boolean(true), values["paused"] == .boolean(true))
    (runningCount, prefetchedCount) = (
      Self.clampedCount(values["running"]), Self.clampedCount(values["waiting"])
    )
    if case .array(let list)? = values["tasks"] { tasks = list.compactMap { ControlTaskInfo(json: $0) } }
  }

  /// A number that can be added to others without an overflow.
  private static func clampedCount(_ value: JSONValue?) -> Int { max(0, min(value?.intValue ?? 0, 1 << 32)) }
}

/// A task in a worker's answer.
package struct ControlTaskInfo: Equatable, Sendable {
  package enum State: String, Sendable {
    /// Received, and not started.
    case prefetched = "waiting"
    case running
    /// Running, but the connection that delivered it is gone: the broker redelivers it.
    case orphaned = "stale"
    /// Asked to stop by this request.
    case stopping
    /// The end of a cancelled task: parked, done by itself just before, or redelivered by the broker.
    case parked
    case done
    case redelivered
  }

  package var messageID: String?
  /// The number of its command's process; nil when it has none, and for workers of earlier versions.
  package var commandPID: Int?
  package var state = State.running
  /// How long it runs, or waits.
  package var elapsed = Duration.zero
  package var attempt = 1
  package var isRedelivered = false
  /// What its command says of its progress.
  package var progress: String?
  /// The beginning of its body, as text.
  package var bodyPrefix = ""

  package init() {}

  fileprivate var json: JSONValue {
    JSONValue(omittingNil: [
      "id": messageID, "pid": commandPID, "state": state.rawValue, "milliseconds": elapsed.milliseconds,
      "attempt": attempt,
      "redelivered": isRedelivered, "progress": progress, "body": bodyPrefix,
    ])
  }

  fileprivate init?(json values: JSONValue) {
    guard let name = values["state"]?.text, let state = State(rawValue: name) else { return nil }
    (self.state, messageID, commandPID) = (state, values["id"]?.text, values["pid"]?.intValue)
    elapsed = .milliseconds(values["milliseconds"]?.intValue ?? 0)
    attempt = values["attempt"]?.intValue ?? 1
    isRedelivered = values["redelivered"] == .boolean(true)
    (progress, bodyPrefix) = (values["progress"]?.text, values["body"]?.text ?? "")
  }
}

extension FieldValue {
  /// Text whose characters are sent as they are, also those that stand for the bytes of an id that is no text.
  fileprivate static func verbatim(_ text: String) -> FieldValue { .octets(Array(text.utf8)) }

  fileprivate var verbatimText: String? {
    switch self {
    case .text(let text): text
    case .octets(let bytes): String(validating: bytes, as: UTF8.self)
    default: nil
    }
  }
}
