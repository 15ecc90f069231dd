internal import AMQP
package import SystemSupport

/// Reads records from a list of inputs, one input after the other, without blocking.
package struct RecordReader {
  package enum Input: Equatable, Sendable {
    case standardInput
    case file(FilePath)
    /// A single record that was given on the command line.
    case record([UInt8])

    /// The name of the input in a message, such as "stdin" or the path in quotes.
    package var displayName: String {
      switch self {
      case .standardInput: "stdin"
      case .file(let path): "'\(path)'"
      case .record: "the command line"
      }
    }
  }

  /// How the bytes of the open input reach the splitter.
  private enum Decoding {
    /// The input is text, and its first chunk will show whether it is UTF-16.
    case undecided
    /// The input is UTF-16, as PowerShell writes it, and is collected in `utf16Buffer` to be converted at its end.
    case utf16
    case unchanged
  }

  /// The inputs that have not been opened yet.
  private var inputs: Fifo<Input>
  /// The delimiter of records, without which each input is one record.
  private let delimiter: [UInt8]
  private let sizeLimit: Int
  /// The reader of the open input, or nil between two inputs.
  private var chunks: ChunkReader?
  private var splitter: RecordSplitter
  private var decoding: Decoding = .unchanged
  private var utf16Buffer: [UInt8] = []
  package private(set) var bytesRead: Int = 0
  package private(set) var openedInputCount: Int = 0

  package init(_ inputs: [Input], delimiter: [UInt8], sizeLimit: Int = Message.maxBodySize) {
    self.inputs = Fifo(inputs)
    self.delimiter = delimiter
    self.sizeLimit = sizeLimit
    splitter = RecordSplitter(delimiter: delimiter)
  }

  /// Returns the next record, and reads as much input for it as is available.
  package mutating func next() -> ReadResult<[UInt8]> {
    while true {
      if let record = splitter.next() { return .record(record) }
      let result = if let chunks { readChunk(from: chunks) } else { advanceToNextInput() }
      if let result { return result }
    }
  }

  /// Returns the next record that is already in memory, or `.end` if there is none.
  package mutating func nextBuffered() -> ReadResult<[UInt8]> {
    if let record = splitter.next() { return .record(record) }
    guard case .record(let bytes)? = inputs.first else { return .end }
    _ = popInput()
    return .record(bytes)
  }

  /// Waits until the descriptor from `next()` becomes readable, or a signal asks to stop.
  package static func wait(for descriptor: Int32?, until deadline: Instant = .never) {
    EventLoop.wait(for: [descriptor, Interruption.connectDescriptor], until: deadline)
  }

  // MARK: Between two inputs

  /// Returns the record after the last delimiter of the input that has ended, or else opens the next input.
  ///
  /// - Returns: The result for `next()`, or nil if an input was opened.
  private mutating func advanceToNextInput() -> ReadResult<[UInt8]>? {
    if let record = splitter.takeRemainder() { return .record(record) }
    guard let input = popInput() else { return .end }
    if case .record(let bytes) = input { return .record(bytes) }
    do throws(InputError) {
      chunks = try ChunkReader(opening: input)
      return nil
    } catch {
      return .unreadable(input, error)
    }
  }

  /// Removes the next input from the list, counts it, and resets the decoding for it.
  private mutating func popInput() -> Input? {
    guard let input = inputs.popFirst() else { return nil }
    openedInputCount += 1
    decoding = splitter.isText ? .undecided : .unchanged
    return input
  }

  // MARK: Within an input

  /// Reads one chunk of the open input, and closes the input at its end or after an error.
  ///
  /// - Returns: The result for `next()`, or nil if the splitter may have a record now.
  private mutating func readChunk(from chunks: ChunkReader) -> ReadResult<[UInt8]>? {
    do throws(InputError) {
      try checkSizeLimit(of: chunks.input)
      guard let chunk = try chunks.read() else { return .wouldBlock(descriptor: chunks.descriptor) }
      guard chunk.isEmpty else {
        append(chunk)
        return nil
      }
      if decoding == .utf16 { try moveUTF16ToSplitter(of: chunks.input) }
      self.chunks = nil
      // Without a delimiter, the whole input is the record, even if it is empty.
      return delimiter.isEmpty ? .record(splitter.takeRemainder() ?? []) : nil
    } catch {
      self.chunks = nil
      utf16Buffer = []
      splitter = RecordSplitter(delimiter: delimiter)
      return .unreadable(chunks.input, error)
    }
  }

  /// Appends a chunk to the splitter, or to `utf16Buffer` if the input begins with a byte order mark of UTF-16.
  private mutating func append(_ chunk: [UInt8]) {
    bytesRead += chunk.count
    if decoding == .undecided {
      decoding = chunk.starts(with: [0xff, 0xfe]) || chunk.starts(with: [0xfe, 0xff]) ? .utf16 : .unchanged
    }
    if decoding == .utf16 {
      utf16Buffer += chunk
    } else {
      unsafe chunk.withUnsafeBytes { unsafe splitter.append($0) }
    }
  }

  /// Converts a complete input in UTF-16, and gives the text to the splitter.
  private mutating func moveUTF16ToSplitter(of input: Input) throws(InputError) {
    guard let text = TextEncoding.transcodeToUTF8(utf16: utf16Buffer) else {
      let detail = "only its beginning is UTF-16; save all of it as UTF-8"
      throw InputError(kind: .unreadable, operation: "read \(input.displayName)", detail: detail)
    }
    utf16Buffer = []
    unsafe text.withUnsafeBytes { unsafe splitter.append($0) }
  }

  /// Throws if the open input must be given up, because it might otherwise fill the memory.
  private func checkSizeLimit(of input: Input) throws(InputError) {
    var operation: String { "read \(input.displayName) to its end" }
    guard utf16Buffer.count <= sizeLimit else {
      let detail = "more than \(sizeLimit >> 20) MiB of UTF-16 (convert it with iconv -f UTF-16 -t UTF-8)"
      throw InputError(kind: .malformed, operation: operation, detail: detail)
    }
    // The pending bytes may end with a part of the delimiter.
    guard splitter.pendingBytes.count > sizeLimit + delimiter.count else { return }
    let sample = splitter.pendingBytes.prefix(ChunkReader.chunkSize)
    let hasLines = sample.contains(UInt8(ascii: "\n")) && !sample.contains(0)
    let detail =
      "a record is larger than \(sizeLimit >> 20) MiB, which RabbitMQ never accepts"
      + (hasLines ? " (for one task per line, use --lines)" : "")
    throw InputError(kind: .tooLarge, operation: operation, detail: detail)
  }
}
