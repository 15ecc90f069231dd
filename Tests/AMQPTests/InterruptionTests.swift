import Foundation
import Glibc
import SystemSupport
import TestSupport
import Testing

@testable import AMQP

/// Alone, because the descriptors end the waits of all connections.
@Suite(.alone) struct InterruptionTests {
  /// It did not end before the grace period, and took all of a processor's time.
  @Test func `a wait ends at its deadline although a signal has ended requests`() throws {
    // Open in both directions, it is readable as soon as it was written to, as an eventfd(2) is.
    let path = NSTemporaryDirectory() + "workq-interruption-\(UUID().uuidString)"
    try #require(mkfifo(path, 0o600) == 0)
    let request = open(path, O_RDWR)
    unlink(path)
    var silent: [Int32] = [-1, -1]
    try #require(pipe(&silent) == 0)
    defer {
      Interruption.begin(attempt: nil, request: nil)
      for descriptor in silent + [request] { close(descriptor) }
    }
    Interruption.begin(attempt: nil, request: request)
    Interruption.endRequests()
    try Interruption.wait(
      for: silent[0], POLLIN, orInterrupt: request, until: .after(.milliseconds(10)), "test")
    #expect(!Interruption.hasEndedRequests)
    #expect(throws: AMQPError(.interrupted, "test", "a signal arrived")) {
      try Interruption.wait(for: silent[0], POLLIN, orInterrupt: request, until: .never, "test")
    }
  }
}
