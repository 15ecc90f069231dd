import Foundation

/// Waits for a condition, polling often at first and 20 times a second later.
///
/// The default limit, in seconds, is generous because a busy machine is slow.
///
/// - Throws: `TimedOut`, with `what` as the description of the condition, when the limit is reached.
public func waitUntil(
  _ what: @autoclosure () -> String, within limit: Double = 120, _ condition: () throws -> Bool
) throws {
  let end = DispatchTime.now() + limit
  var pause: UInt32 = 2000
  while try !condition() {
    guard DispatchTime.now() < end else { throw TimedOut(what: what(), seconds: limit) }
    usleep(pause)
    pause = min(pause * 3 / 2, 50_000)
  }
}

/// The error that `waitUntil` throws when its condition does not become true in time.
public struct TimedOut: Error, CustomStringConvertible {
  let what: String
  let seconds: Double
  public var description: String { "not within \(seconds) s: \(what)" }
}
