import Foundation
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct OutputFloodTests {
  @Test func `reads a bounded part of a large output in a single turn`() throws {
    let output = try CommandOutput(.tagged, number: 1, temporaryDirectory: "/tmp")
    let pipe = output.writeEnds.stdout
    let size = fcntl(pipe, 1031, Int32(1 << 20))  // F_SETPIPE_SZ
    try #require(size >= 1 << 20)
    let line = Array(String(repeating: "x", count: 1023).utf8) + [0x0a]
    for _ in 0..<1024 { try #require(line.withUnsafeBytes { write(pipe, $0.baseAddress, $0.count) } == 1024) }
    var read = 0
    output.readAvailable { _, bytes in read += bytes.count { $0 == 0x78 } }
    #expect(read > 0)
    #expect(read <= 1 << 18)
  }
}
