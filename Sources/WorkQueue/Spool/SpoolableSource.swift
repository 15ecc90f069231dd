package import AMQP
package import SystemSupport

/// A source of new tasks that holds back the tasks that cannot be published now, so that they can be spooled.
package protocol SpoolableSource: TaskSource, ~Copyable {
  /// Whether nothing more can be read, because the input has ended or the command was asked to stop.
  var hasStoppedReading: Bool { get }
  /// Whether results can no longer be written, which stops the command as a signal does.
  var hasOutputFailed: Bool { get }
  /// The schedule of replays, which the source and `SpooledPublish` share.
  ///
  /// The source blocks a destination that does not accept a task, and holds back the tasks of blocked
  /// destinations. When a replay is due, its `next()` returns `.end`, so that the publisher becomes free.
  var replaySchedule: ReplaySchedule { get set }
  /// An error that has held back a task and lasts until somebody corrects its cause, if it is still unreported.
  var persistentSpoolReason: AMQPError? { get set }

  /// Returns whether a new connection may follow this error at once.
  func mayReconnectAtOnce(after error: AMQPError) -> Bool
  /// Records that a new connection is made at once, which limits how soon the next one may follow.
  mutating func recordReconnect()

  /// Removes and returns the tasks that were held back, in the order of the input.
  ///
  /// - Parameter deadline: If this is not nil, the source also reads more tasks. It waits for input until the
  ///   deadline as long as it has no task to return.
  /// - Returns: The tasks for one segment of the spool, which may be none.
  mutating func takeTasksToSpool(readingUntil deadline: Instant?) -> [PublishTask]

  /// Notifies the source that the replay before its first task is over.
  mutating func didFinishFirstReplay()
  /// Notifies the source that these tasks are on the disk.
  mutating func recordSpooled(_ tasks: [PublishTask])
  /// Notifies the source that these tasks could be neither published nor spooled.
  mutating func didFailToSpool(_ tasks: [PublishTask], because error: SpoolingError)
  /// Notifies the source that the publish ends early, because of an error that no later replay could overcome.
  mutating func abort(with error: AMQPError)
}

/// The reasons why tasks could be neither published nor spooled.
package struct SpoolingError: Error, Equatable {
  package let spoolError: SpoolError
  /// The error of the broker, or nil if the tasks were held back by their queue or by the spool's lock.
  package let brokerError: AMQPError?
}
