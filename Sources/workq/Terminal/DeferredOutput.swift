internal import Glibc
internal import SystemSupport

/// Takes the output that exceeds a reader's buffer, so that the reader neither waits for stdout nor dies of it.
///
/// The output goes to an unnamed file in TMPDIR. It goes to stdout at once if that is a regular file, or if the unnamed
/// file fails. After an error of stdout, the output is dropped, so that the reading can end in order.
final class DeferredOutput {
  private static let chunkSize: Int = 1 << 20

  private var file: Int32?
  /// The number of bytes that were written to `file` in full; a failed write may have left more.
  private var fileSize: Int = 0
  private var stdoutErrorNumber: Int32?

  init() {
    guard !StandardStreams.isRegularFile(STDOUT_FILENO) else { return }
    file = try? Files.makeUnnamedFile(in: Environment["TMPDIR"] ?? "/tmp", mayUnlink: true)
  }

  deinit { if let file { close(file) } }

  /// Whether no output has gone to stdout yet.
  var isDeferring: Bool { file != nil }

  func append(_ bytes: [UInt8]) {
    if let file, (try? Files.write(bytes, to: file, at: fileSize)) != nil {
      fileSize += bytes.count
    } else {
      stdoutErrorNumber = flush() ?? ProgressLine.write(bytes, to: STDOUT_FILENO)
    }
  }

  /// Copies the file to stdout and closes it, and returns the errno of the first failure, whether now or earlier.
  func flush() -> Int32? {
    guard let file = file.take() else { return stdoutErrorNumber }
    defer { close(file) }
    while fileSize > 0, stdoutErrorNumber == nil {
      let chunk = Files.read(min(fileSize, Self.chunkSize), from: file)
      fileSize -= chunk.count
      stdoutErrorNumber = chunk.isEmpty ? EIO : ProgressLine.write(chunk, to: STDOUT_FILENO)
    }
    return stdoutErrorNumber
  }
}
