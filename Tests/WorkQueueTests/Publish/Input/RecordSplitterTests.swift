import Foundation
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RecordSplitterTests {
  /// Returns all records of a stream that arrives in pieces whose sizes cycle through `pieces`.
  private func records(_ stream: [UInt8], _ delimiter: [UInt8], pieces: [Int]) -> [[UInt8]] {
    var splitter = RecordSplitter(delimiter: delimiter)
    var records: [[UInt8]] = []
    var start = 0
    var turn = 0
    while start < stream.count {
      let end = min(stream.count, start + pieces[turn % pieces.count])
      stream[start..<end].withUnsafeBytes { splitter.append($0) }
      while let record = splitter.next() { records.append(record) }
      start = end
      turn += 1
    }
    if let remainder = splitter.takeRemainder() { records.append(remainder) }
    let secondRemainder = splitter.takeRemainder()
    let recordAfterEnd = splitter.next()
    #expect(secondRemainder == nil)
    #expect(recordAfterEnd == nil)
    return records
  }

  /// Returns the expected records, found by a comparison at every position.
  private func naive(_ stream: [UInt8], _ delimiter: [UInt8]) -> [[UInt8]] {
    var records: [[UInt8]] = []
    var record: [UInt8] = []
    var index = 0
    while index < stream.count {
      if !delimiter.isEmpty && stream[index...].starts(with: delimiter) {
        records.append(record)
        record = []
        index += delimiter.count
      } else {
        record.append(stream[index])
        index += 1
      }
    }
    return record.isEmpty ? records : records + [record]
  }

  @Test func `splits at any delimiter when the stream arrives in pieces of any size`() {
    var random = SeededRandom(seed: 3)
    for _ in Fuzz.cases(1000) {
      // There are few letters, so that incomplete and overlapping delimiters are frequent.
      let letters = UInt8.random(in: 1...3, using: &random)
      func text(_ count: Int) -> [UInt8] { (0..<count).map { _ in .random(in: 0..<letters, using: &random) } }
      let delimiter = text(.random(in: 0...4, using: &random))
      let stream = text(.random(in: 0...60, using: &random))
      let pieces = (0..<3).map { _ in Int.random(in: 1...12, using: &random) }
      #expect(
        records(stream, delimiter, pieces: pieces) == naive(stream, delimiter),
        "\(stream) at \(delimiter) in pieces of \(pieces)")
    }
  }

  /// If the splitter searched the whole record again for each piece, this test would take minutes.
  @Test func `reads a record of 2 MiB in tiny pieces within 30 s`() {
    let piece = [UInt8](repeating: 0x61, count: 32)
    for delimiter in ["\r\n", "ab"] {
      var splitter = RecordSplitter(delimiter: Array(delimiter.utf8))
      // With "ab", every byte may start a delimiter, which is slower, so the record is smaller.
      let size = delimiter == "ab" ? 1 : 8
      let start = Date.now
      for _ in 0..<size << 13 {
        piece.withUnsafeBytes { splitter.append($0) }
        if splitter.next() != nil { Issue.record("a record ends where there is no delimiter") }
      }
      let remainder = splitter.takeRemainder()
      #expect(remainder?.count == size << 18)
      #expect(Date.now.timeIntervalSince(start) < 30)
    }
  }
}
