package import AMQP
internal import Glibc
package import SystemSupport

/// Reads records from a list of inputs, one input after the other, without blocking.
package struct RecordReader: ~Copyable {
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

  package enum ReadResult: Equatable {
    case record([UInt8])
    /// No record is available yet, and the descriptor becomes readable when there may be one.
    case wouldBlock(descriptor: Int32)
    case end
    /// This input cannot be read; the next call continues with the next input.
    case unreadable(Input, AMQPError)
  }

  private struct OpenInput {
    let input: Input
    let descriptor: Int32
  }

  /// How the bytes of the open input reach the splitter.
  private enum Decoding {
    /// The input is text, and its first chunk will show whether it is UTF-16.
    case undecided
    /// The input is UTF-16, as PowerShell writes it, and is collected in `utf16Buffer` to be converted at its end.
    case utf16
    case unchanged
  }

  /// The result of one read(2).
  private enum ChunkResult {
    case bytes
    case endOfInput
    case failed(errno: Int32)
  }

  /// The highest `max_message_size` that RabbitMQ can be given (`MAX_MSG_SIZE` in rabbit.hrl).
  package static let maxRecordSize: Int = 512 << 20
  private static let chunkSize: Int = 65_536

  /// The inputs that have not been opened yet.
  private var inputs: Fifo<Input>
  /// The delimiter of records, without which each input is one record.
  private let delimiter: [UInt8]
  private let sizeLimit: Int
  private var openInput: OpenInput?
  private var splitter: RecordSplitter
  private var decoding: Decoding = .unchanged
  private var utf16Buffer: [UInt8] = []
  package private(set) var bytesRead: Int = 0
  package private(set) var openedInputCount: Int = 0

  package init(_ inputs: [Input], delimiter: [UInt8], sizeLimit: Int = maxRecordSize) {
    self.inputs = Fifo(inputs)
    self.delimiter = delimiter
    self.sizeLimit = sizeLimit
    splitter = RecordSplitter(delimiter: delimiter)
  }

  deinit {
    if let current = openInput, current.input != .standardInput { close(current.descriptor) }
  }

  /// The descriptor of the input that is being read.
  var descriptor: Int32? { openInput?.descriptor }

  /// Returns the next record, and reads as much input for it as is available.
  ///
  /// With `inChunks`, a reader without a delimiter returns the bytes of each read(2), and no bytes at an input's end.
  package mutating func next(inChunks: Bool = false) -> ReadResult {
    while true {
      if let record = splitter.next() { return .record(record) }
      guard let current = openInput else {
        if let record = splitter.takeRemainder() { return .record(record) }
        guard let input = popInput() else { return .end }
        switch input {
        case .record(let bytes):
          return .record(bytes)
        case .standardInput:
          openInput = OpenInput(input: input, descriptor: STDIN_FILENO)
        case .file(let path):
          do throws(FileError) {
            openInput = OpenInput(input: input, descriptor: try Self.open(path))
          } catch {
            return unreadableResult(for: input, errno: error.code)
          }
        }
        continue
      }
      if let reason = overflowReason {
        closeInput(current)
        splitter = RecordSplitter(delimiter: delimiter)
        utf16Buffer = []
        let operation = "read \(current.input.displayName) to its end"
        return .unreadable(current.input, AMQPError(.tooLarge, operation: operation, detail: reason))
      }
      // A poll(2) that a signal interrupts counts as not ready. Otherwise read(2) could block, and the signal would
      // have no effect.
      guard isReady(current.descriptor, for: POLLIN) else {
        return .wouldBlock(descriptor: current.descriptor)
      }
      switch readChunk(from: current.descriptor) {
      case .bytes:
        if inChunks, let chunk = splitter.takeRemainder() { return .record(chunk) }
      case .failed(EAGAIN):
        break  // Another process has read the bytes that poll(2) announced.
      case .failed(EINTR):
        return .wouldBlock(descriptor: current.descriptor)
      case .failed(let code):
        closeInput(current)
        _ = splitter.takeRemainder()
        return unreadableResult(for: current.input, errno: code)
      case .endOfInput:
        closeInput(current)
        // Without a delimiter, an empty input is a record, too.
        if delimiter.isEmpty { return .record(splitter.takeRemainder() ?? []) }
        guard decoding == .utf16 else { break }
        let converted = TextEncoding.transcodeToUTF8(utf16: utf16Buffer)
        utf16Buffer = []
        guard let converted else { return unreadableResult(for: current.input, errno: EILSEQ) }
        unsafe converted.withUnsafeBytes { unsafe splitter.append($0) }
      }
    }
  }

  /// Returns the next record that is already in memory, or `.end` if there is none.
  package mutating func nextBuffered() -> ReadResult {
    if let record = splitter.next() { return .record(record) }
    guard case .record(let bytes)? = inputs.first else { return .end }
    _ = popInput()
    return .record(bytes)
  }

  /// Waits until the descriptor from `next()` becomes readable, or a signal asks to stop.
  package static func wait(for descriptor: Int32?, until deadline: Instant = .never) {
    EventLoop.wait(for: [descriptor, Interruption.connectDescriptor], until: deadline)
  }

  /// The reason to give up the open input, which might otherwise fill the memory, or nil within the size limit.
  private var overflowReason: String? {
    if utf16Buffer.count > sizeLimit {
      return "more than \(sizeLimit >> 20) MiB of UTF-16 (convert it with iconv -f UTF-16 -t UTF-8)"
    }
    // The pending bytes may end with a part of the delimiter.
    guard splitter.pendingBytes.count > sizeLimit + delimiter.count else { return nil }
    let sample = splitter.pendingBytes.prefix(Self.chunkSize)
    let hasLines = sample.contains(UInt8(ascii: "\n")) && !sample.contains(0)
    return "a record is larger than \(sizeLimit >> 20) MiB, which RabbitMQ never accepts"
      + (hasLines ? " (for one task per line, use --lines)" : "")
  }

  /// Removes the next input from the list, counts it, and resets the decoding for it.
  private mutating func popInput() -> Input? {
    guard let input = inputs.popFirst() else { return nil }
    openedInputCount += 1
    decoding = splitter.isText ? .undecided : .unchanged
    utf16Buffer = []
    return input
  }

  /// Opens a file for reading, and returns its descriptor.
  private static func open(_ path: FilePath) throws(FileError) -> Int32 {
    // Without O_NONBLOCK, opening a FIFO would wait for its first writer.
    var descriptor = unsafe Glibc.open(path.cString, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    if descriptor < 0, errno == EAGAIN {
      // A file server has a lease on the file, and gives it up only for an open(2) that waits.
      descriptor = unsafe Glibc.open(path.cString, O_RDONLY | O_CLOEXEC)
    }
    guard descriptor >= 0 else { throw FileError(path: path, code: errno) }
    return descriptor
  }

  private mutating func closeInput(_ current: OpenInput) {
    if current.input != .standardInput { close(current.descriptor) }
    openInput = nil
  }

  private func unreadableResult(for input: Input, errno code: Int32) -> ReadResult {
    let operation = "read \(input.displayName)"
    guard code == EILSEQ else {
      return .unreadable(input, AMQPError(errno: code, kind: .badFile, operation: operation))
    }
    let detail = "only its beginning is UTF-16; save all of it as UTF-8"
    return .unreadable(input, AMQPError(.badFile, operation: operation, detail: detail))
  }

  /// Makes one read(2), and appends the bytes to the splitter or to `utf16Buffer`.
  private mutating func readChunk(from descriptor: Int32) -> ChunkResult {
    unsafe withUnsafeTemporaryAllocation(byteCount: Self.chunkSize, alignment: 16) { memory in
      let count = unsafe Glibc.read(descriptor, memory.baseAddress, Self.chunkSize)
      guard count >= 0 else { return .failed(errno: errno) }
      let bytes = unsafe UnsafeRawBufferPointer(rebasing: memory[..<count])
      bytesRead += count
      if decoding == .undecided {
        let hasUTF16ByteOrderMark =
          unsafe bytes.starts(with: [0xff, 0xfe]) || bytes.starts(with: [0xfe, 0xff])
        decoding = hasUTF16ByteOrderMark ? .utf16 : .unchanged
      }
      if decoding == .utf16 {
        unsafe utf16Buffer.append(contentsOf: bytes)
      } else {
        unsafe splitter.append(bytes)
      }
      return count > 0 ? .bytes : .endOfInput
    }
  }
}
