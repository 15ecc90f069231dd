internal import AMQP

/// The facts about a task that a command receives in its environment, its arguments or its stdin.
protocol CommandTask {
  var message: Message { get }
  /// The queue from which the task was consumed.
  var queueName: String { get }
  /// The exchange and routing key with which the task was first published.
  var origin: (exchange: String, routingKey: String) { get }
  /// Whether the task was delivered before this delivery.
  var wasDelivered: Bool { get }
  /// The number by which this worker names the task, for example in tagged output.
  var number: Int { get }
  /// The number of this attempt at the task.
  var attempt: Int { get }
}
