import Foundation

/// Two connected, non-blocking sockets.
final class SocketPair {
  private(set) var one: Int32
  private let other: Int32

  init(buffer: Int32? = nil) throws {
    var ends: [Int32] = [-1, -1]
    let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    guard socketpair(AF_UNIX, type, 0, &ends) == 0 else { throw POSIXError(.EIO) }
    one = ends[0]
    other = ends[1]
    guard var buffer else { return }
    setsockopt(one, SOL_SOCKET, SO_SNDBUF, &buffer, 4)
  }

  deinit {
    close(one)
    close(other)
  }

  /// Returns the first end, which the caller must close.
  func takeOne() -> Int32 {
    defer { one = -1 }
    return one
  }

  /// Shuts down the second end, so that writes to the first end fail.
  func closeOther() { shutdown(other, Int32(SHUT_RDWR)) }

  /// Sends from the second end.
  func write(_ bytes: [UInt8]) {
    send(other, bytes, bytes.count, 0)
  }

  /// Reads at most `limit` of the bytes that have arrived at the second end.
  func read(atMost limit: Int = .max) -> [UInt8] {
    var all: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: min(limit, 65_536))
    while all.count < limit {
      let count = recv(other, &chunk, min(chunk.count, limit - all.count), 0)
      guard count > 0 else { break }
      all += chunk[..<count]
    }
    return all
  }
}
