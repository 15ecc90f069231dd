package import AMQP
package import SystemSupport

/// Something that the user should learn while tasks are spooled or replayed.
package enum SpoolEvent: Equatable, Sendable {
  /// Tasks are stored in the spool, or stay there, because of this error.
  case keepingTasks(because: AMQPError)
  /// The first tasks were stored, on an overlay file system, which may be removed with its container.
  case storedOnOverlay
  /// Another process is replaying the spool, so new tasks are stored behind the tasks that it sends.
  case lockedByAnotherProcess
  /// The spool, or one of its files, could not be replayed. New tasks are published nevertheless.
  case replayFailed(SpoolError)
  /// A damaged segment was renamed to `path`.
  case corruptSegmentQuarantined(path: FilePath, reason: String)
  /// Tasks that can never be published were stored in `path`. There is one error for each task, in their order.
  case rejectedTasksQuarantined(path: FilePath, errors: [AMQPError])
}
