internal import AMQP

/// What a drain knows about the other consumers of one work queue, from the responses to its passive declares.
///
/// A response has only a number, from which the drain subtracts its own consumers. Two things follow from the rest:
///
/// 1. If the drain has never counted another consumer, nobody else can have run its retries.
/// 2. If the drain was alone when it lost its connection, any other consumer is taken for that of the old connection. The
///    broker keeps that consumer, and its tasks, until it has missed the heartbeats, as after a change of the network.
///
/// The census misses an old connection to a classic queue that was waiting for its `--rate` or for another queue, and a
/// worker that has come since the last count before a lost connection. Nor does it notice that `retry --now` has given
/// one of the drain's retries to another worker.
struct ConsumerCensus {
  enum Company {
    case nobody
    case otherConsumer
    /// The queue may still count the consumer of a connection that the drain has lost.
    case oldConnection
  }

  /// The other consumers of the queue, according to the last count that could tell.
  private(set) var company: Company = .nobody
  /// Whether no count of this run has shown another consumer.
  private(set) var hasBeenAlone: Bool = true
  private(set) var disconnectCount: Int = 0
  private var receivedCount: Int = 0
  /// The highest certain sum of the ready tasks and `receivedCount` on the current connection.
  private var peakTaskCount: Int = 0

  /// The time between two counts; a drain that has company only needs to notice when it is left alone.
  var countInterval: Duration { company == .otherConsumer ? .seconds(10) : .seconds(1) }

  mutating func recordDelivery() { receivedCount += 1 }

  /// Records a count that includes at least and at most this number of the drain's own consumers.
  mutating func record(_ status: Queue.Status, ownConsumers: ClosedRange<Int>) {
    guard !status.mayBeFalselyEmpty else { return }
    if status.consumerCount == ownConsumers.lowerBound {
      company = .nobody
    } else if status.consumerCount > ownConsumers.upperBound, company != .oldConnection {
      company = .otherConsumer
      hasBeenAlone = false
    }
  }

  /// Takes tasks that have left the queue without coming here for the work of another worker.
  ///
  /// Workers with `--rate` or `--also` subscribe only for moments, so a count seldom shows them. `tolerance` is the number
  /// of deliveries that may have been on their way to this worker during the count.
  mutating func recordBacklog(_ status: Queue.Status, tolerance: Int) {
    guard !status.mayBeFalselyEmpty, company != .oldConnection else { return }
    let taskCount: Int = Int(status.readyCount) + receivedCount
    peakTaskCount = max(peakTaskCount, taskCount - tolerance)
    if taskCount + tolerance < peakTaskCount { hasBeenAlone = false }
  }

  /// Records the loss of a connection, which the broker `mayNotHaveNoticed`.
  mutating func recordDisconnect(mayNotHaveNoticed: Bool) {
    disconnectCount += 1
    peakTaskCount = 0
    if mayNotHaveNoticed, company == .nobody { company = .oldConnection }
  }
}
