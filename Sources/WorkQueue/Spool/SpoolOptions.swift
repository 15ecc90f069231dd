package import AMQP
package import SystemSupport

/// Where a spool is, and how long to wait for its lock.
package struct SpoolOptions {
  /// The directory in which new tasks are stored.
  let directory: FilePath
  /// The directories whose tasks are replayed, in this order.
  let replayedDirectories: [FilePath]
  /// How long to wait for another process that is replaying the spool.
  let lockTimeout: Duration
  /// The system calls, which a test can make fail.
  var disk: Disk = Disk()

  package init(directory: FilePath, replayedDirectories: [FilePath], lockTimeout: Duration) {
    assert(replayedDirectories.last == directory, "the directory of the newest tasks must be replayed last")
    self.directory = directory
    self.replayedDirectories = replayedDirectories
    self.lockTimeout = lockTimeout
  }
}

/// Something that the user should learn while tasks are spooled or replayed.
package enum SpoolEvent: Equatable, Sendable {
  /// Tasks are stored in the spool, or stay there, because of this error.
  case keepingTasks(because: AMQPError)
  /// Another process is replaying the spool, so new tasks are stored behind the tasks that it sends.
  case lockedByAnotherProcess
  /// The spool, or one of its files, could not be replayed. New tasks are published nevertheless.
  case replayFailed(SpoolError)
  /// A damaged segment was renamed to `path`.
  case corruptSegmentQuarantined(path: FilePath, reason: String)
  /// Tasks that can never be published were stored in `path`. There is one error for each task, in their order.
  case rejectedTasksQuarantined(path: FilePath, errors: [AMQPError])
}

/// The operations of `Publisher` that the spool uses, so that a test can do without a broker.
package protocol SpoolPublisher: ~Copyable {
  /// Throws if the broker is unreachable, or blocks publishers because of an alarm.
  mutating func checkForResourceAlarm() throws(AMQPError)
  /// Returns the sum of the ready counts of the queues.
  mutating func fetchReadyCount(in family: QueueFamily) throws(AMQPError) -> Int
  /// Publishes the tasks of the source until the source ends, and reports the result of each task to it.
  mutating func publish(_ source: inout some TaskSource & ~Copyable) throws(AMQPError)
}

extension Publisher: SpoolPublisher {}
