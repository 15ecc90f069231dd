import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// The suite runs alone, because a child of another test would have copies of the pipes until its exec(2).
@Suite(.alone) struct PipeSupplyTests {
  private func hasWriter(_ readEnd: Int32) -> Bool {
    var entry = pollfd(fd: readEnd, events: 0, revents: 0)
    return poll(&entry, 1, 0) == 0
  }

  private func openDescriptorCount() throws -> Int {
    try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count
  }

  @Test func `a discarded descriptor is closed before the next pipe is taken`() throws {
    let supply = PipeSupply()
    let first = try supply.take()
    defer { close(first.read) }
    supply.discard(first.write)
    #expect(hasWriter(first.read))
    let second = try supply.take()
    supply.discard(second.read)
    supply.discard(second.write)
    #expect(!hasWriter(first.read))
  }

  @Test func `keeps two spare pipes at most, and leaves no descriptor behind`() throws {
    let initialCount = try openDescriptorCount()
    do {
      let supply = PipeSupply()
      for _ in 1...3 { supply.restock() }
      let ends = try supply.take()
      try expect(openDescriptorCount(), equals: initialCount + 4)
      supply.discard(ends.read)
      supply.discard(ends.write)
    }
    try expect(openDescriptorCount(), equals: initialCount)
  }
}
