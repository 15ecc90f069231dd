package import AMQP
internal import Glibc
package import SystemSupport

/// Reads records from files, one after the other, without blocking.
package struct RecordReader: ~Copyable {
  package enum Input: Equatable, Sendable {
    case standardInput
    case file(FilePath)
    case record([UInt8])

    /// For a message: "stdin", or the path in quotes.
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
    /// Nothing yet: this descriptor becomes readable when there is.
    case wouldBlock(descriptor: Int32)
    case end
    /// This input cannot be read; the next call continues with the next input.
    case unreadable(Input, AMQPError)
  }

  private static let chunkSize = 65_536

  private var inputs: Fifo<Input>
  /// The delimiter of records; empty means that each input is one record.
  private let delimiter: [UInt8]
  private var openInput: (input: Input, descriptor: Int32)?
  private var splitter: RecordSplitter
  /// The bytes of a list in UTF-16, as PowerShell writes it, until it is complete; empty before the first ones of any list.
  private var utf16Buffer: [UInt8]?
  package private(set) var bytesRead = 0
  package private(set) var openedInputCount = 0

  package init(_ inputs: [Input], delimiter: [UInt8]) {
    self.inputs = Fifo(inputs)
    self.delimiter = delimiter
    splitter = RecordSplitter(delimiter: delimiter)
  }

  deinit {
    if let current = openInput, current.input != .standardInput { close(current.descriptor) }
  }

  package mutating func next() -> ReadResult {
    while true {
      if let record = splitter.next() { return .record(record) }
      guard let current = openInput else {
        if let record = splitter.takeRemainder() { return .record(record) }
        guard let input = inputs.popFirst() else { return .end }
        if let reading = open(input) { return reading }
        continue
      }
      // A poll that a signal interrupts says nothing: a read would then wait, and the signal would have no effect.
      guard isReady(current.descriptor, for: POLLIN) else {
        return .wouldBlock(descriptor: current.descriptor)
      }
      let count = readChunk(from: current.descriptor)
      if count == -EINTR { return .wouldBlock(descriptor: current.descriptor) }
      // After EAGAIN: another process has read it.
      if count > 0 || count == -EAGAIN { continue }
      if current.input != .standardInput { close(current.descriptor) }
      self.openInput = nil
      if count < 0 {
        _ = splitter.takeRemainder()
        return unreadableResult(for: current.input, errno: -count)
      }
      // Without a delimiter, an empty input is a record, too.
      if delimiter.isEmpty { return .record(splitter.takeRemainder() ?? []) }
      if let utf16 = utf16Buffer.take() {
        guard let text = TextEncoding.transcodeToUTF8(utf16: utf16) else {
          return unreadableResult(for: current.input, errno: EILSEQ)
        }
        unsafe text.withUnsafeBytes { unsafe splitter.append($0) }
      }
    }
  }

  /// The next record that is in memory already; the end when there is none.
  package mutating func nextBuffered() -> ReadResult {
    if let record = splitter.next() { return .record(record) }
    guard case .record? = inputs.first, let input = inputs.popFirst() else { return .end }
    return open(input) ?? .end
  }

  /// Waits until the descriptor from `next()` becomes readable, or a signal asks to stop.
  package static func wait(for descriptor: Int32?, until deadline: Instant = .never) {
    EventLoop.wait(for: [descriptor, Interruption.connectDescriptor], until: deadline)
  }

  private mutating func open(_ input: Input) -> ReadResult? {
    openedInputCount += 1
    utf16Buffer = splitter.isText ? [] : nil
    switch input {
    case .record(let bytes): return .record(bytes)
    case .standardInput: openInput = (input, STDIN_FILENO)
    case .file(let path):
      // Otherwise a FIFO would wait for its first writer here.
      var descriptor = unsafe Glibc.open(path.cString, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
      if descriptor < 0, errno == EAGAIN {
        // A file server has a lease on the file, and gives it up only for an open that waits.
        descriptor = unsafe Glibc.open(path.cString, O_RDONLY | O_CLOEXEC)
      }
      guard descriptor >= 0 else { return unreadableResult(for: input, errno: errno) }
      openInput = (input, descriptor)
    }
    return nil
  }

  private func unreadableResult(for input: Input, errno code: Int32) -> ReadResult {
    let operation = "read \(input.displayName)"
    let error =
      code == EILSEQ
      ? AMQPError(
        .badFile, operation: operation, detail: "only its beginning is UTF-16; save all of it as UTF-8")
      : AMQPError(errno: code, kind: .badFile, operation: operation)
    return .unreadable(input, error)
  }

  /// - Returns: the number of bytes; after an error the errno, negative.
  private mutating func readChunk(from descriptor: Int32) -> Int32 {
    unsafe withUnsafeTemporaryAllocation(byteCount: Self.chunkSize, alignment: 16) { memory in
      let count = unsafe Glibc.read(descriptor, memory.baseAddress, Self.chunkSize)
      guard count >= 0 else { return -errno }
      let bytes = unsafe UnsafeRawBufferPointer(rebasing: memory[..<count])
      bytesRead += count
      let hasMark = unsafe bytes.starts(with: [0xff, 0xfe]) || bytes.starts(with: [0xfe, 0xff])
      if utf16Buffer?.isEmpty == true, !hasMark { utf16Buffer = nil }
      if utf16Buffer == nil {
        unsafe splitter.append(bytes)
      } else {
        unsafe utf16Buffer?.append(contentsOf: bytes)
      }
      return Int32(count)
    }
  }
}
