package import AMQP

/// The operations of `Publisher` that the spool uses, so that a test can do without a broker.
package protocol SpoolPublisher: ~Copyable {
  /// Publishes an unroutable message and waits; throws if the broker is unreachable, does not respond, or has a
  /// resource alarm.
  mutating func checkForResourceAlarm() throws(AMQPError)
  /// Returns the sum of the ready counts of the queues.
  mutating func fetchReadyCount(in family: QueueFamily) throws(AMQPError) -> Int
  /// Publishes the tasks of the source until the source ends, and reports the result of each task to it.
  mutating func publish(_ source: inout some TaskSource & ~Copyable) throws(AMQPError)
}

extension Publisher: SpoolPublisher {}
