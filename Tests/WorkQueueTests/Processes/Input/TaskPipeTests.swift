import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests the byte counts from which the worker knows which tasks a resident command may have started.
@Suite(.units) struct TaskPipeTests {
  @Test func `counts the bytes read, keeps unsent bytes and detects that the reader is closed`() throws {
    signal(SIGPIPE, SIG_IGN)
    defer { signal(SIGPIPE, SIG_DFL) }
    let (readEnd, writeEnd) = try Files.makePipe(isChildInput: true)
    let pipe = TaskPipe(writeEnd: writeEnd)
    pipe.append { $0 += [UInt8](repeating: 65, count: 300_000) }
    #expect(pipe.appendedByteCount == 300_000)
    pipe.flush()
    #expect(pipe.hasUnsent)
    #expect(pipe.consumedByteCount == 0)
    var buffer = [UInt8](repeating: 0, count: 100)
    #expect(read(readEnd, &buffer, 100) == 100)
    #expect(pipe.consumedByteCount == 100)
    close(readEnd)
    pipe.flush()
    #expect(pipe.hasNoReader)
    #expect(pipe.consumedByteCount == 100)
  }
}
