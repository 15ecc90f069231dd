internal import AMQP
internal import SystemSupport

/// A queue that exists while `workq pause` holds the workers of another one, for those who start or connect again meanwhile.
///
/// 1. Each pause has one of its requests in it, and declares it again each second: without that it expires, like what workers
///    know of the pause. It outlives a restart of the broker.
/// 2. A worker asks to delete it if it is empty, before it consumes: that succeeds without a line in the broker's log if there is
///    no pause, and needs no message from a connection that carries tasks.
enum PauseMarkerQueue {
  /// For how long a request pauses a queue: the process that asks repeats it each second, and may die.
  static let timeToLive = Duration.seconds(15)

  /// The documented permissions of workers allow such a name.
  static func name(for workQueue: String) -> String { "\(workQueue).worker.0" }

  static func declaration(for workQueue: String) -> Queue {
    Queue(
      name: name(for: workQueue),
      arguments: ["x-queue-type": .text("classic"), "x-expires": .int64(timeToLive.milliseconds)])
  }

  static func deleteIfEmptyRequest(for workQueue: String) -> QueueRequest {
    .delete(name(for: workQueue), ifEmpty: true)
  }
}
