package import AMQP
internal import SystemSupport

/// Keeps a second `declare --recreate` from deleting a queue into which the first is moving tasks.
///
/// The lock is an exclusive queue on the connection that holds the moved tasks, so a run that dies releases both.
package struct RecreateLock {
  /// How long to wait for the lock, which the broker releases only a moment after its owner has died.
  private static let timeout: Duration = .seconds(2)
  private static let retryInterval: Duration = .milliseconds(100)

  private let queue: Queue
  private let owner: Connection

  /// Acquires the lock of a queue's family.
  ///
  /// - Throws: `locked` if another run has the lock.
  package init(for name: String, on connection: Connection) throws(AMQPError) {
    queue = .exclusive(named: RelatedQueueNames.recreateLock(for: name))
    owner = connection
    let deadline: Instant = .after(Self.timeout)
    while true {
      do throws(AMQPError) {
        try connection.perform(.declare(queue))
        return
      } catch  where error.kind == .locked && !deadline.hasPassed {
        _ = try connection.nextEvent(within: Self.retryInterval)
      }
    }
  }

  /// Returns whether another connection has the lock, without acquiring it; false if the lock may not be inspected.
  static func checkIsTaken(for name: String, on connection: Connection) throws(AMQPError) -> Bool {
    let lockName: String = RelatedQueueNames.recreateLock(for: name)
    guard lockName.utf8.count <= ShortString.maxLength else { return false }
    do throws(AMQPError) {
      _ = try connection.status(ofQueue: lockName)
      return false
    } catch  where [.locked, .accessRefused].contains(error.kind) {
      return error.kind == .locked
    }
  }

  /// Returns whether `connection` is the one that has acquired this lock, so that no other run can have acted since.
  package func isUnbroken(on connection: Connection) -> Bool { connection === owner }

  package func release() throws(AMQPError) { try owner.perform(.delete(queue.name)) }
}
