internal import Glibc

/// Splits a stream of bytes into records at a delimiter of one or more bytes, which is not part of the records.
///
/// Every byte is examined once, however long a record is and in whatever chunks it arrives. Unless the delimiter is
/// NUL, a byte order mark is dropped at the start of every record, because `cat a b` leaves such marks in the middle of
/// a stream.
package struct RecordSplitter {
  private let delimiter: [UInt8]
  /// Whether the records are taken to be text, which they are if there is a delimiter other than NUL.
  let isText: Bool
  private var buffer: [UInt8] = []
  /// The position in `buffer` at which the next record begins.
  private var recordStart: Int = 0
  /// The position in `buffer` before which no delimiter of the next record begins.
  private var searchStart: Int = 0

  /// Makes a splitter, for which the whole stream is one record if the delimiter is empty.
  package init(delimiter: [UInt8]) {
    self.delimiter = delimiter
    isText = !delimiter.isEmpty && delimiter != [0]
  }

  /// The bytes that have not been returned as a record.
  var pendingBytes: ArraySlice<UInt8> { buffer[recordStart...] }

  /// Copies the next bytes of the stream into the buffer.
  package mutating func append(_ bytes: UnsafeRawBufferPointer) {
    if recordStart > 0 {
      buffer.removeFirst(recordStart)
      searchStart -= recordStart
      recordStart = 0
    }
    unsafe buffer.append(contentsOf: bytes)
  }

  /// Removes and returns the next complete record, or returns nil if more bytes are needed.
  package mutating func next() -> [UInt8]? {
    guard !delimiter.isEmpty, let recordEnd = advanceToDelimiter() else { return nil }
    let record = makeRecord(from: buffer[recordStart..<recordEnd])
    recordStart = recordEnd + delimiter.count
    searchStart = recordStart
    return record
  }

  /// Empties the buffer at the end of the stream, and returns the record after the last delimiter if there is one.
  package mutating func takeRemainder() -> [UInt8]? {
    defer {
      buffer = []
      recordStart = 0
      searchStart = 0
    }
    guard recordStart < buffer.count else { return nil }
    let isWholeBuffer = recordStart == 0 && !isText
    let record = isWholeBuffer ? buffer : makeRecord(from: buffer[recordStart...])
    return record.isEmpty ? nil : record
  }

  private func makeRecord(from bytes: ArraySlice<UInt8>) -> [UInt8] {
    Array(isText ? TextEncoding.droppingByteOrderMark(bytes) : bytes)
  }

  /// Advances `searchStart` to the next delimiter, and returns that position if the delimiter is complete.
  ///
  /// The search finds the delimiter's first byte with memchr(3), and then compares the other bytes.
  private mutating func advanceToDelimiter() -> Int? {
    unsafe buffer.withUnsafeBytes { bytes in
      while searchStart + delimiter.count <= bytes.count, let base = bytes.baseAddress {
        let remainingCount = bytes.count - searchStart
        guard let found = unsafe memchr(base + searchStart, Int32(delimiter[0]), remainingCount) else {
          searchStart = bytes.count
          return nil
        }
        searchStart = unsafe UnsafeRawPointer(found) - base
        // The delimiter may continue in the next chunk, so the next search starts here again.
        guard searchStart + delimiter.count <= bytes.count else { return nil }
        if unsafe bytes[searchStart..<searchStart + delimiter.count].elementsEqual(delimiter) {
          return searchStart
        }
        searchStart += 1
      }
      return nil
    }
  }
}
