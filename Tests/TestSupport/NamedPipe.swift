import Foundation

/// A named pipe to which the test writes.
public final class NamedPipe {
  public let path: String
  private let file: FileHandle

  public init() throws {
    path = ScratchDirectory.uniquePath(prefix: "workq-pipe")
    guard mkfifo(path, 0o600) == 0 else { throw POSIXError(.EIO) }
    // The pipe is opened for reading and writing, because open(2) would otherwise wait for a reader.
    file = FileHandle(fileDescriptor: open(path, O_RDWR | O_CLOEXEC), closeOnDealloc: true)
  }

  deinit {
    try? FileManager.default.removeItem(atPath: path)
  }

  /// The number of bytes in the pipe that have not been read; -1 if ioctl(2) fails.
  public var unread: Int {
    var count: Int32 = 0
    return ioctl(file.fileDescriptor, UInt(FIONREAD), &count) == 0 ? Int(count) : -1
  }

  public func write(_ text: String) throws { try file.write(contentsOf: Data(text.utf8)) }
  public func close() throws { try file.close() }
}
