import Foundation
import WorkQueue

/// Returns a unique queue name, without declaring the queue.
public func freshQueue(_ purpose: String = #function) -> String {
  let letters = purpose.prefix { $0 != "(" }.map { $0.isLetter && $0.isASCII ? $0 : "-" }
  return "test-\(String(letters).prefix(40))-\(UUID().uuidString.prefix(8))"
}

/// Declares a queue with a unique name, so that no later command has to create it, and returns the name.
public func emptyQueue(_ purpose: String = #function) throws -> String {
  let name = freshQueue(purpose)
  _ = try Program.workq("declare", name).succeed()
  return name
}

/// Declares a classic queue, for a test about what only that type does, and returns its name.
@discardableResult
public func classicQueue(_ name: String = freshQueue("classic"), at broker: Broker = .shared) throws -> String
{
  try Program.workq("declare", name, "--type", "classic").at(broker).succeed()
  return name
}

/// Replaces the queue of a suite by an empty classic queue, for a test about what only that type does.
public func replaceByClassicQueue(_ name: String, at broker: Broker = .shared) throws {
  try Peer.delete(name, at: broker)
  try classicQueue(name, at: broker)
}

/// Returns the name of the retry queue that a work queue uses for this delay.
public func retryQueue(of queue: String, after delay: Duration) -> String {
  DelayQueue.retry(of: queue, after: delay).name
}

/// Returns the name of the delay queue for tasks that are published with this delay in the current week.
public func delayQueue(of queue: String, by delay: Duration) -> String {
  let week = ISOWeek(secondsSince1970: Int(Date.now.timeIntervalSince1970))
  return DelayQueue.delay(of: queue, by: delay, in: week).name
}
