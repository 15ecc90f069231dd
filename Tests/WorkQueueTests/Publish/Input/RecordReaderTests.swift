import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing
import WorkQueue

@Suite(.units) struct RecordReaderTests {
  private func firstResult(_ data: Data, delimiter: String) throws -> ReadResult<[UInt8]> {
    let file = try TemporaryFile("")
    defer { withExtendedLifetime(file) {} }
    try data.write(to: URL(filePath: file.path))
    var reader = RecordReader([.file(FilePath(file.path))], delimiter: Array(delimiter.utf8), sizeLimit: 4)
    return reader.next()
  }

  @Test func `the size limit is that of a record, and not of the input`() throws {
    try expect(firstResult(Data("abcd".utf8), delimiter: ""), equals: .record(Array("abcd".utf8)))
    try expect(firstResult(Data("a\nb\nc\nd\n".utf8), delimiter: "\n"), equals: .record(Array("a".utf8)))
  }

  @Test(arguments: ["", "\n"])
  func `the reader counts the bytes of all inputs, for the line of progress`(delimiter: String) throws {
    let file = try TemporaryFile("a\nb\n")
    defer { withExtendedLifetime(file) {} }
    let input = RecordReader.Input.file(FilePath(file.path))
    var reader = RecordReader([input, input], delimiter: Array(delimiter.utf8), sizeLimit: 100)
    while case .record = reader.next() {}
    let count = reader.bytesRead
    #expect(count == 8)
  }

  @Test(arguments: [
    (Data("a\nb\nc".utf8), "", "use --lines)"), (Data("a\nb\nc\n".utf8), "\0", "use --lines)"),
    (Data("a\n\0\nc".utf8), "", "never accepts"), (Data("abcdef".utf8), "\n", "never accepts"),
    (Data([0xff, 0xfe, 0x61, 0, 0x61, 0]), "\n", "iconv -f UTF-16 -t UTF-8)"),
  ])
  func `a record above the limit gets the advice that fits`(data: Data, delimiter: String, end: String) throws
  {
    guard case .unreadable(_, let error) = try firstResult(data, delimiter: delimiter) else {
      Issue.record("the record was accepted")
      return
    }
    #expect(error.fullDescription.hasSuffix(end))
  }
}
