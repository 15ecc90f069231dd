import AMQP
import Foundation
import Testing

/// Returns the ready count of a queue.
///
/// - Throws: An error if the queue does not exist or the passive declare fails.
public func waiting(in queue: String, at broker: Broker = .shared) throws -> Int {
  guard let status = try QueueProbe.status(of: queue, at: broker) else {
    throw Program.Failed(message: "there is no queue '\(queue)'")
  }
  return Int(status.readyCount)
}

/// Expects a queue to have this ready count, which must not be 0, within 20 s.
///
/// The count is polled, because the broker may respond to a passive declare before it has counted tasks that were
/// requeued earlier, even by a program that has already exited.
public func expectWaiting(
  in queue: String, at broker: Broker = .shared, equals expected: Int,
  _ comment: @autoclosure () -> Comment? = nil,
  sourceLocation: SourceLocation = #_sourceLocation
) throws {
  precondition(expected != 0, "\(sourceLocation): a ready count of 0 misses unacked tasks; use expectEmpty")
  _ = try? waitUntil("the tasks are counted", within: 20) { try waiting(in: queue, at: broker) == expected }
  try expect(waiting(in: queue, at: broker), equals: expected, comment(), sourceLocation: sourceLocation)
}

/// Expects a queue to have neither ready nor unacked tasks within `limit` seconds.
///
/// A ready count of 0 does not show that. It is also 0 while a worker holds the tasks, and for a moment after the worker
/// has exited without acking them.
public func expectEmpty(
  _ queue: String, at broker: Broker = .shared, within limit: Double = 20,
  sourceLocation: SourceLocation = #_sourceLocation
) throws {
  do {
    try waitUntil("the queue is empty", within: limit) { try broker.taskCount(in: queue) == 0 }
  } catch is TimedOut {
    let taskCount = try broker.taskCount(in: queue)
    #expect(taskCount == 0, "'\(queue)' has ready or unacked tasks", sourceLocation: sourceLocation)
  }
}

/// Waits until the broker counts a new stream as empty.
///
/// The broker samples the offsets of its streams every five seconds. A sample taken during the creation of a stream counts
/// one message.
public func waitUntilCountedAsEmpty(stream: String) throws {
  try waitUntil("the new stream is counted as empty") { try waiting(in: stream) == 0 }
}

/// Returns the consumer count of a queue, or 0 if the queue does not exist.
public func consumers(of queue: String, at broker: Broker = .shared) throws -> Int {
  try Int(QueueProbe.status(of: queue, at: broker)?.consumerCount ?? 0)
}

/// Whether the queue exists.
public func exists(_ queue: String, at broker: Broker = .shared) throws -> Bool {
  try QueueProbe.status(of: queue, at: broker) != nil
}

/// Sends passive `queue.declare` requests from the test process, over connections that stay open.
///
/// Tests poll conditions many times a second, so starting a program for each poll would overload the machine.
private enum QueueProbe {
  private static let lock = NSLock()
  /// The open connections by broker URL; guarded by `lock`.
  nonisolated(unsafe) private static var connections: [String: Open] = [:]

  private final class Open {
    private var connection: Connection

    init(_ url: String) throws {
      var options = Connection.Options()
      options.name = "workq tests"
      options.heartbeat = .zero
      connection = try Connection.open(to: Address(url: url), options: options)
    }

    func status(of queue: String) throws -> Queue.Status? { try connection.status(ofQueue: queue) }
  }

  static func status(of queue: String, at broker: Broker) throws -> Queue.Status? {
    try lock.withLock {
      if let open = connections[broker.url] {
        do {
          return try open.status(of: queue)
        } catch {
          // The broker may have been stopped since the last request, so try again on a new connection.
          connections[broker.url] = nil
        }
      }
      let open = try Open(broker.url)
      connections[broker.url] = open
      return try open.status(of: queue)
    }
  }
}
