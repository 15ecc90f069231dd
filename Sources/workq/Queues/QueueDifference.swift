internal import AMQP

/// A property in which an existing queue differs from its declaration, in the terms of the options of `declare`.
struct QueueDifference: Equatable {
  private static let deadLetterExchange: String = "x-dead-letter-exchange"
  private static let deadLetterRoutingKey: String = "x-dead-letter-routing-key"
  /// The value that the broker's reply gives for an argument that the existing queue does not have.
  private static let unsetValue: String = "none"
  /// The arguments whose values are milliseconds.
  ///
  /// These values are printed with a unit, because the options would read a bare number as seconds.
  private static let durationArguments: Set<String> = [
    "x-consumer-timeout", "x-delayed-retry-max", "x-delayed-retry-min", "x-expires", "x-message-ttl",
  ]

  /// The option that sets the property, or the argument's own name if no option gives it this value.
  let name: String
  /// The existing queue's value, "not set", or "different" if the broker's reply was truncated.
  let value: String

  /// Whether the existing queue has the property.
  var isSet: Bool { value != "not set" }

  /// Translates a property that the broker has named into the terms of the options.
  ///
  /// - Parameters:
  ///   - property: The property that the broker has named.
  ///   - currentValue: The existing queue's value, as in `PropertyMismatch.currentValue`.
  ///   - declaration: The declaration that the broker has refused.
  init(property: String, currentValue: String?, declaration: Queue) {
    let isUnset = currentValue == Self.unsetValue
    let isValueOfOption: Bool =
      switch property {
      // The value of --dead-letter is the routing key, and only together with the default exchange.
      case Self.deadLetterExchange: isUnset || currentValue == nil
      case Self.deadLetterRoutingKey:
        !isUnset && (declaration.arguments[Self.deadLetterExchange]?.text ?? "").isEmpty
      case "x-delayed-retry-type": isUnset
      default: true
      }
    name = (isValueOfOption ? QueueSettings.option(for: property) : nil) ?? property
    guard let currentValue, !isUnset else {
      value = isUnset ? "not set" : "different"
      return
    }
    if Self.durationArguments.contains(property),
      let milliseconds = Int64(currentValue.dropFirst().dropLast())
    {
      value = "'\(Duration.milliseconds(milliseconds).optionValue)'"
    } else {
      value = Quoted.escaped(currentValue)
    }
  }

  /// Describes a mismatch, and asks the broker for the dead-letter queue if the mismatch does not name it.
  ///
  /// The broker reports only the first argument that differs. For a queue with `--dead-letter`, that is the
  /// default exchange, whose name is empty. A second declaration with that exchange reveals the routing key.
  static func find(
    _ mismatch: PropertyMismatch, declaration: Queue, on connection: Connection
  ) throws(AMQPError) -> QueueDifference {
    let first = QueueDifference(
      property: mismatch.property, currentValue: mismatch.currentValue, declaration: declaration)
    guard mismatch.property == deadLetterExchange, mismatch.currentValue == "''" else { return first }
    var probe = declaration
    probe.arguments[deadLetterExchange] = .text("")
    // A number is not a valid routing key, so the probe cannot create the queue if it was just deleted.
    probe.arguments[deadLetterRoutingKey] = .int64(0)
    do throws(AMQPError) {
      try connection.perform(.declare(probe))
      return first
    } catch  where error.kind == .preconditionFailed {
      guard let second = error.mismatch else { return first }
      if second.property == deadLetterRoutingKey, second.currentValue == unsetValue { return first }
      return QueueDifference(property: second.property, currentValue: second.currentValue, declaration: probe)
    }
  }
}
