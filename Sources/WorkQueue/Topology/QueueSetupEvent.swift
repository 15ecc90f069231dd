package import AMQP

/// Something that the user should learn about a queue that was set up.
package enum QueueSetupEvent: Equatable, Sendable {
  /// The work queue was missing, and has been created; without a `type`, it has the virtual host's default type.
  case created(queue: String, type: QueueType?)
  /// The broker has refused to declare the queue as a quorum queue, so a classic queue is used.
  case fellBackToClassic(queue: String, reason: String)
  /// The broker is not RabbitMQ, so it may ignore the arguments of a quorum queue although it has accepted them.
  case mayIgnoreQuorumArguments(queue: String, serverVersion: String)

  /// A kind of event that is reported only once, for however many queues it occurs.
  enum Warning {
    case classicFallback
    case ignoredQuorumArguments
  }

  /// The warning that this event gives, or nil if the event is reported each time.
  var warning: Warning? {
    switch self {
    case .created: nil
    case .fellBackToClassic: .classicFallback
    case .mayIgnoreQuorumArguments: .ignoredQuorumArguments
    }
  }
}
