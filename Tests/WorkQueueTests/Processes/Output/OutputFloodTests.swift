import Foundation
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct OutputFloodTests {
  @Test func `reads a bounded part of a large output in a single turn`() throws {
    let output = try CommandOutput(.tagged, number: 1, temporaryDirectory: "/tmp", pipes: PipeSupply())
    let pipe = output.writeEnds.stdout
    let setPipeSize: Int32 = 1031  // F_SETPIPE_SZ
    let size = fcntl(pipe, setPipeSize, Int32(1 << 20))
    try #require(size >= 1 << 20)
    let line = Array(String(repeating: "x", count: 1023).utf8) + [UInt8(ascii: "\n")]
    for _ in 0..<1024 { try #require(line.withUnsafeBytes { write(pipe, $0.baseAddress, $0.count) } == 1024) }
    var forwardedCount = 0
    output.readAvailable { _, bytes in forwardedCount += bytes.count { $0 == UInt8(ascii: "x") } }
    #expect(forwardedCount > 0)
    #expect(forwardedCount <= 1 << 18)
  }
}
