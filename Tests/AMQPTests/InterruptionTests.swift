import Foundation
import Glibc
import SystemSupport
import TestSupport
import Testing

@testable import AMQP

/// These tests run alone, because the descriptors that they install end the waits of all connections.
@Suite(.alone) struct InterruptionTests {
  /// A wait whose deadline is within the grace period must return at that deadline, and not spin until the period is
  /// over.
  @Test func `a wait ends at its deadline although a signal has ended requests`() throws {
    // A FIFO that is open in both directions becomes readable as soon as it is written to, like an eventfd(2).
    let scratch = try ScratchDirectory()
    let path = "\(scratch.path)/file"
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
