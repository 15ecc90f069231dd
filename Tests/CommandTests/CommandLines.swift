import AMQP

@testable import workq

/// Parses command lines for tests.
enum CommandLines {
  /// Returns the settings of a command line that runs a subcommand.
  static func settings(_ arguments: [String]) throws(Failure) -> Settings {
    guard case .run(_, let settings) = try Invocation.parse(arguments) else {
      throw Failure(.software, message: "this is no command line that runs a subcommand: \(arguments)")
    }
    return settings
  }
}

/// Returns a delivery from the queue "q", whose properties are set by `change`.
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
