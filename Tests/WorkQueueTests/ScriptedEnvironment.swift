import AMQP
import SystemSupport

@testable import WorkQueue

/// A clock and a stop signal that the test sets.
final class ScriptedEnvironment {
  /// The time, which starts so early that a deadline computed from it has passed on the real clock.
  var now: Instant = .past + .nanoseconds(1)
  var isStopRequested: Bool = false

  var environment: PublishEnvironment {
    var environment = PublishEnvironment()
    environment.now = { self.now }
    environment.isStopRequested = { self.isStopRequested }
    return environment
  }

  func advance(by duration: Duration) {
    now = now + duration
  }
}
