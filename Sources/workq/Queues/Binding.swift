internal import AMQP
internal import SystemSupport

/// The value of one `--bind`, EXCHANGE:KEY, such as "logs:error.#".
///
/// Both parts may contain colons, as the exchanges of MassTransit do, so only the broker can tell where the key begins.
struct Binding: Equatable {
  struct Reading: Equatable {
    let exchange: String
    let routingKey: String
  }

  /// The ways to split the value, beginning with the shortest exchange; never empty.
  let readings: [Reading]

  /// Parses a value, whose key may be empty.
  init?(argument: String) {
    guard argument.contains(":"), argument.first != ":", !argument.containsEscapedOctets else { return nil }
    let all: [Reading] = argument.ranges(of: ":").map {
      Reading(exchange: String(argument[..<$0.lowerBound]), routingKey: String(argument[$0.upperBound...]))
    }
    let valid: [Reading] = all.filter {
      max($0.exchange.utf8.count, $0.routingKey.utf8.count) <= ShortString.maxLength
    }
    // Without a valid reading, `queue.bind` reports which part is too long.
    readings = valid.isEmpty ? all : valid
  }

  /// Binds a queue by the first reading whose exchange exists and is permitted.
  ///
  /// - Throws: The error for the first reading, if no reading has such an exchange.
  func bind(_ queue: String, on connection: Connection) throws(AMQPError) {
    var errors: [AMQPError] = []
    for reading in readings {
      do throws(AMQPError) {
        try connection.perform(.bind(queue, exchange: reading.exchange, routingKey: reading.routingKey))
        return
      } catch  where [.notFound, .accessRefused].contains(error.kind) {
        // The broker checks the permission first, so it also refuses access to an exchange that does not exist.
        errors.append(error)
      }
    }
    let others: [String] = readings.dropFirst().map(\.exchange)
    let addition: String = others.isEmpty ? "" : "; workq has also tried \(Quoted.names(others))"
    throw errors[0].with(detail: errors[0].detail + addition)
  }
}
