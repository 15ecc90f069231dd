internal import AMQP
internal import SystemSupport

/// A message between the claimant of orphaned tasks and the workers that may keep their redeliveries.
///
/// A claimant publishes its notices to all workers of the queue, and a keeper answers to the claimant's control queue. Like a
/// `ControlRequest`, the message has no body, so that a connection gets one through during an alarm.
struct ClaimMessage: Equatable {
  /// What a worker says about one task.
  struct Notice: Equatable {
    enum Kind: String {
      /// The claimant claims a task whose attempt is running, or is over and not settled yet.
      case running, ended
      /// The claimant's claim is over, and the task is not settled through a keeper.
      case withdrawn
      /// The claimant has finished the task's plan, and the keeper of `delivery` is to settle that delivery like this.
      case ack, reject, requeue
      /// The keeper has `delivery`, and answers a claim of the kind `running` or `ended`.
      case keptWhileRunning = "kept"
      case keptAfterEnd = "kept_after_end"
      /// The keeper has put `delivery` back into the queue.
      case returned
    }

    let kind: Kind
    /// The task's `Delivery.claimDigest(in:)`.
    let digest: String
    /// The name of a kept delivery, which is unique among all workers; nil while the claimant has chosen none.
    var delivery: String?
    /// Whether a claim is withdrawn because the claimant holds the redelivery itself.
    var isReattached: Bool = false
  }

  private static let header: String = "x-workq-claims"
  /// A notice has about 110 bytes, and the headers must fit into one frame.
  private static let maxNoticesPerMessage: Int = 500

  /// A random text that identifies the sending process.
  let sender: String
  let host: String
  let pid: Int
  /// The sender's control queue, if the sender listens at present.
  let replyQueue: String?
  let notices: [Notice]

  /// The sender as `workq ps` names a worker.
  var workerName: String { "\(host):\(pid)" }

  /// The notices as JSON in a header, split into as many messages as they need.
  var messages: [Message] {
    stride(from: 0, to: notices.count, by: Self.maxNoticesPerMessage).map { start in
      let list = notices[start...].prefix(Self.maxNoticesPerMessage).map {
        JSONValue(omittingNil: [
          "kind": $0.kind.rawValue, "task": $0.digest, "delivery": $0.delivery,
          "reattached": $0.isReattached ? true : nil,
        ])
      }
      let value = JSONValue(omittingNil: [
        "sender": sender, "host": host, "pid": pid, "reply_queue": replyQueue,
        "notices": JSONValue.array(list),
      ])
      var properties = Message.Properties(deliveryMode: .transient)
      properties.expiration = "\(ControlRequest.timeToLive.milliseconds)"
      properties.headers = [Self.header: .octets(value.encodedBytes)]
      return Message(body: [], properties: properties)
    }
  }
}

extension ClaimMessage {
  /// Decodes a message without the notices of unknown kinds, or returns nil if the message is not about claims.
  init?(_ message: Message) {
    guard let text = message.properties.headers?[Self.header]?.verbatimText,
      let values = try? JSONParser.parse(Array(text.utf8)), let sender = values["sender"]?.text,
      let pid = values["pid"]?.intValue, case .array(let list)? = values["notices"]
    else { return nil }
    let notices: [Notice] = list.compactMap { item in
      guard let kind = item["kind"]?.text.flatMap(Notice.Kind.init), let digest = item["task"]?.text else {
        return nil
      }
      return Notice(
        kind: kind, digest: digest, delivery: item["delivery"]?.text,
        isReattached: item["reattached"] == .boolean(true))
    }
    self.init(
      sender: sender, host: values["host"]?.text ?? "", pid: pid, replyQueue: values["reply_queue"]?.text,
      notices: notices)
  }
}
