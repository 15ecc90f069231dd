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
      Interruption.install(connectDescriptor: nil, requestDescriptor: nil)
      for descriptor in silent + [request] { close(descriptor) }
    }
    Interruption.install(connectDescriptor: nil, requestDescriptor: request)
    Interruption.interruptRequests()
    try Interruption.wait(
      for: silent[0], events: POLLIN, interruptedBy: request, until: .after(.milliseconds(10)),
      operation: "test")
    #expect(!Interruption.hasInterruptedRequests)
    #expect(throws: AMQPError(.interrupted, operation: "test", detail: "a signal arrived")) {
      try Interruption.wait(
        for: silent[0], events: POLLIN, interruptedBy: request, until: .never, operation: "test")
    }
  }
}
