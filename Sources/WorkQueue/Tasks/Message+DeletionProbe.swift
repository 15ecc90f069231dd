internal import AMQP

/// The message by which a `DeletionProbe` tests a queue, and which is no task.
extension Message {
  private static let probeType: String = "workq.recreate-probe"
  private static let probeBody: String = "This is no task, but a test by 'workq declare --recreate'."

  static var deletionProbe: Message {
    var message = Message(body: Array(probeBody.utf8))
    message.properties.type = probeType
    return message
  }

  /// Whether this is such a message, which outlives its probe if it is dead-lettered, or if the process is killed.
  var isDeletionProbe: Bool { properties.type == Self.probeType && body.elementsEqual(Self.probeBody.utf8) }
}
