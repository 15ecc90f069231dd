internal import Glibc
internal import SystemSupport

/// Reads stdin or a file in chunks, without blocking, and closes the file when the reader is released.
final class ChunkReader {
  /// The most bytes that a chunk has.
  static let chunkSize: Int = 65_536

  let input: RecordReader.Input
  /// The descriptor that becomes readable when `read()` may have a chunk.
  let descriptor: Int32

  init(opening input: RecordReader.Input) throws(InputError) {
    self.input = input
    switch input {
    case .standardInput: descriptor = STDIN_FILENO
    case .file(let path): descriptor = try Self.open(path)
    case .record: preconditionFailure("a record from the command line has no descriptor")
    }
  }

  deinit {
    if input != .standardInput { close(descriptor) }
  }

  /// Returns the bytes of one read(2), which are none at the end of the input, or nil if the read would block.
  func read() throws(InputError) -> [UInt8]? {
    // A poll(2) that a signal interrupts counts as not ready. Otherwise read(2) could block, and the signal would have
    // no effect.
    guard isReady(descriptor, for: POLLIN) else { return nil }
    var errorNumber: Int32?
    let chunk = unsafe [UInt8](unsafeUninitializedCapacity: Self.chunkSize) { buffer, initializedCount in
      let count = unsafe Glibc.read(descriptor, buffer.baseAddress, Self.chunkSize)
      if count < 0 { errorNumber = errno }
      initializedCount = max(count, 0)
    }
    guard let errorNumber else { return chunk }
    // EAGAIN means that another process has read the bytes that poll(2) announced.
    if errorNumber == EAGAIN || errorNumber == EINTR { return nil }
    throw Self.readError(of: input, errno: errorNumber)
  }

  /// Opens a file for reading, and returns its descriptor.
  private static func open(_ path: FilePath) throws(InputError) -> Int32 {
    // Without O_NONBLOCK, opening a FIFO would wait for its first writer.
    var descriptor = unsafe Glibc.open(path.cString, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    if descriptor < 0, errno == EAGAIN {
      // A file server has a lease on the file, and gives it up only for an open(2) that waits.
      descriptor = unsafe Glibc.open(path.cString, O_RDONLY | O_CLOEXEC)
    }
    guard descriptor >= 0 else { throw readError(of: .file(path), errno: errno) }
    return descriptor
  }

  private static func readError(of input: RecordReader.Input, errno code: Int32) -> InputError {
    let cause = SystemError(code: code)
    let kind: InputError.Kind = cause.isShortage ? .resourceShortage : .unreadable
    return InputError(kind: kind, operation: "read \(input.displayName)", detail: cause.description)
  }
}
