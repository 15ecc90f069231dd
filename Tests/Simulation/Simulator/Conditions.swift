/// How the broker and the network behave throughout a story.
struct Conditions: Equatable {
  /// The version of RabbitMQ that the model imitates.
  var version = "3.10.8"
  /// How long a packet normally takes in each direction.
  var latency: ClosedRange<Time> = .seconds(0.000_05)...(.seconds(0.001))
  /// The probability that a packet takes up to `maxSpikeLatency` instead.
  var spikeProbability = 0.0
  var maxSpikeLatency = Time.seconds(0.1)
  /// How long a queue needs to store a message.
  var confirmTime: ClosedRange<Time> = .seconds(0.000_1)...(.seconds(0.01))
  /// Whether a queue that is declared without a type is a quorum queue.
  var defaultsToQuorum = false
  /// Whether the programs have WORKQ_QUEUE_TYPE=classic, and so do not create the default queue.
  var createsClassicQueues: Bool = false
}
