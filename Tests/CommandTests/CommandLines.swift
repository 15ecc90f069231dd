import AMQP

@testable import workq

/// Parses command lines for tests.
enum CommandLines {
  /// The settings of a command line that runs a subcommand.
  static func settings(_ arguments: [String]) throws(Failure) -> Settings {
    guard case .run(_, let settings) = try Invocation.parse(arguments) else {
      throw Failure(.software, message: "this is no command line that runs a subcommand: \(arguments)")
    }
    return settings
  }
}

/// A task as it comes from the queue "q".
func task(
  _ body: [UInt8], exchange: String = "", isRedelivered: Bool = false,
  _ change: (inout Message.Properties) -> Void = { _ in }
) -> Delivery {
  var message = Message(body: body)
  change(&message.properties)
  return Delivery(
    tag: Delivery.Tag(session: 1, number: 1), isRedelivered: isRedelivered, exchange: exchange,
    routingKey: "q", message: message)
}
