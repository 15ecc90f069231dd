internal import AMQP
internal import SystemSupport

/// The queue from which a worker that starts or reconnects learns that `workq pause` has paused its work queue.
///
/// 1. Each pausing process keeps one pause request in the marker queue, and declares the queue again every second.
///    Otherwise the queue expires, after the same time as the pause does in the workers. The queue is durable, so it
///    survives a restart of the broker.
/// 2. Before a worker consumes, it sends `queue.delete` with if-empty for the marker queue. If there is no pause, that
///    succeeds without an error in the broker's log. It also needs no publish on the connection that carries tasks.
///
/// The stories `start-during-pause` and `restart-during-pause` test this.
enum PauseMarkerQueue {
  /// How long one request pauses a queue, which is limited because the pausing process may die.
  ///
  /// The pausing process repeats its request every second.
  static let timeToLive: Duration = .seconds(15)

  static func declaration(for workQueue: String) -> Queue {
    Queue(
      name: RelatedQueueNames(of: workQueue).pauseMarker,
      type: .classic, arguments: ["x-expires": .int64(timeToLive.milliseconds)])
  }

  static func deleteIfEmptyRequest(for workQueue: String) -> QueueRequest {
    .delete(RelatedQueueNames(of: workQueue).pauseMarker, ifEmpty: true)
  }
}
