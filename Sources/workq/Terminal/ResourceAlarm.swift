/// Names the alarms for which a broker blocks publishers.
enum ResourceAlarm {
  /// Translates the reason in `connection.blocked` into RabbitMQ's name for the alarm, such as "memory alarm".
  ///
  /// Any other reason is returned with its control characters escaped.
  static func description(of reason: String) -> String {
    ["low on memory": "memory alarm", "low on disk": "disk alarm"][reason] ?? Quoted.escaped(reason)
  }
}
