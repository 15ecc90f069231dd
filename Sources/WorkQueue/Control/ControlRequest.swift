package import AMQP
internal import SystemSupport

/// A request that `workq ps`, `cancel` or `pause` publishes to the workers of a queue.
///
/// The whole request is in the headers, because a broker with a memory or disk alarm still routes a message that has no
/// body. Workers ignore requests of a kind that they do not know.
///
/// In a worker, `ControlListener` receives the request, `ControlRequestHandler` carries it out, and `ControlResponder`
/// replies. The sender collects the replies in `QueueWorkers`.
package struct ControlRequest: Equatable, Sendable {
  package enum Kind: String, Sendable {
    /// List the tasks whose message IDs begin with the argument.
    case list
    /// Stop and park the tasks whose message ID is the argument.
    case cancel
    /// Start no tasks for `PauseMarkerQueue.timeToLive`; the argument identifies the pausing process.
    case pause
    /// End the pause of the process that the argument identifies.
    case resume
  }

  private static let kindHeader: String = "x-workq-request"
  private static let argumentHeader: String = "x-workq-argument"
  /// The expiration of a request, which is short because a worker that is there replies at once.
  static let timeToLive: Duration = .seconds(10)

  /// An argument of `list` that matches no message ID, for a caller that needs only the state of the workers.
  static let unusedIDPrefix: String = "(counts only)"
  /// The exchange to which requests are published, which exists in every virtual host.
  static let exchange: String = "amq.direct"

  /// The most entries that RabbitMQ 4.4 accepts in each of the headers `CC` and `BCC`, according to its page on limits.
  ///
  /// Late releases of 4.2 and 4.3 may have the same limit, so no request depends on the version; see `ManyQueuesTests`.
  private static let maxRoutingHeaderCount: Int = 64
  /// The most routing keys that every broker accepts for one message: its own key, and the entries of `CC` and `BCC`.
  static let maxPortableKeyCount: Int = 1 + 2 * maxRoutingHeaderCount

  /// Returns the routing key that reaches the workers of a queue, or the workers of all queues if `queue` is nil.
  static func routingKey(forQueue queue: String?) -> String { queue.map { "workq.\($0)" } ?? "workq" }

  let kind: Kind
  let argument: String

  init(_ kind: Kind, argument: String = "") {
    self.kind = kind
    self.argument = argument
  }

  /// Decodes a request, or returns nil if the message is not a request that this version knows.
  package init?(_ message: Message) {
    let headers = message.properties.headers
    guard let kind = headers?[Self.kindHeader]?.text.flatMap({ Kind(rawValue: $0) }) else { return nil }
    self.init(kind, argument: headers?[Self.argumentHeader]?.verbatimText ?? "")
    if kind == .cancel, argument.isEmpty { return nil }
  }

  package var message: Message {
    // A pause request is persistent and does not expire, because it also stays in the `PauseMarkerQueue` for workers
    // that start during the pause.
    var properties = Message.Properties(deliveryMode: kind == .pause ? .persistent : .transient)
    properties.replyTo = DirectReply.pseudoQueue
    properties.expiration = kind == .pause ? nil : "\(Self.timeToLive.milliseconds)"
    properties.headers = [Self.kindHeader: .text(kind.rawValue), Self.argumentHeader: .verbatim(argument)]
    return Message(body: [], properties: properties)
  }

  /// Returns the message with further routing keys in `CC`, and in `BCC` all those for which `CC` has no room.
  func message(alsoRoutedBy keys: ArraySlice<String>) -> Message {
    let values: [FieldValue] = keys.map { .text($0) }
    let ccValues: [FieldValue] = Array(values.prefix(Self.maxRoutingHeaderCount))
    let bccValues: [FieldValue] = Array(values.dropFirst(Self.maxRoutingHeaderCount))
    var message: Message = message
    if !ccValues.isEmpty { message.properties.headers?["CC"] = .array(ccValues) }
    if !bccValues.isEmpty { message.properties.headers?["BCC"] = .array(bccValues) }
    return message
  }
}

extension FieldValue {
  /// Returns a value that carries the UTF-8 of a text unchanged.
  ///
  /// This preserves the characters that stand for the raw bytes of a message ID that is not valid UTF-8.
  fileprivate static func verbatim(_ text: String) -> FieldValue { .octets(Array(text.utf8)) }

  /// The text in a header of a control request or reply, or nil if the value is not valid UTF-8.
  var verbatimText: String? {
    switch self {
    case .text(let text): text
    case .octets(let bytes): String(validating: bytes, as: UTF8.self)
    default: nil
    }
  }
}
