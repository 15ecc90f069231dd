internal import Glibc

/// Splits a stream of bytes into records at a delimiter of one or more bytes, which is not part of the records.
///
/// Every byte is examined once, however long a record is and in whatever chunks it arrives. A byte order mark at the
/// start of a record is dropped, unless NULs end the records: "cat a b" puts marks between other lines.
package struct RecordSplitter {
  private let delimiter: [UInt8]
  let isText: Bool
  private var buffer: [UInt8] = []
  /// Where the incomplete record begins.
  private var recordStart = 0
  /// No delimiter begins before this position.
  private var searchStart = 0

  /// With an empty delimiter the whole stream is one record.
  package init(delimiter: [UInt8]) {
    self.delimiter = delimiter
    isText = !delimiter.isEmpty && delimiter != [0]
  }

  /// Takes the next bytes of the input, copied.
  package mutating func append(_ bytes: UnsafeRawBufferPointer) {
    if recordStart > 0 {
      buffer.removeFirst(recordStart)
      searchStart -= recordStart
      recordStart = 0
    }
    unsafe buffer.append(contentsOf: bytes)
  }

  /// The next complete record; nil until more bytes arrive.
  package mutating func next() -> [UInt8]? {
    guard !delimiter.isEmpty, let end = findDelimiter() else { return nil }
    defer {
      recordStart = end + delimiter.count
      searchStart = recordStart
    }
    return makeRecord(from: buffer[recordStart..<end])
  }

  /// The record after the last delimiter, when the stream has ended; nil when there is none.
  package mutating func takeRemainder() -> [UInt8]? {
    defer {
      buffer = []
      (recordStart, searchStart) = (0, 0)
    }
    guard recordStart < buffer.count else { return nil }
    let record = recordStart == 0 && !isText ? buffer : makeRecord(from: buffer[recordStart...])
    return record.isEmpty ? nil : record
  }

  private func makeRecord(from bytes: ArraySlice<UInt8>) -> [UInt8] {
    Array(isText ? TextEncoding.droppingByteOrderMark(bytes) : bytes)
  }

  /// Finds the delimiter's first byte by memchr(3), and then compares the rest.
  private mutating func findDelimiter() -> Int? {
    unsafe buffer.withUnsafeBytes { bytes in
      while searchStart + delimiter.count <= bytes.count, let base = bytes.baseAddress {
        let rest = bytes.count - searchStart
        guard let found = unsafe memchr(base + searchStart, Int32(delimiter[0]), rest) else {
          searchStart = bytes.count
          return nil
        }
        searchStart = unsafe UnsafeRawPointer(found) - base
        // The delimiter may continue in the next chunk: search again from here.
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
