internal import Glibc
internal import SystemSupport

/// The bytes of a connection, plain or over TLS; it never blocks.
struct Transport: ~Copyable {
  enum IOResult: Equatable {
    /// This many bytes were read or written.
    case transferred(Int)
    /// The socket is not readable or writable, respectively.
    case wouldBlock
    /// The peer has closed the connection.
    case endOfStream
    case failed(AMQPError)
  }

  /// Until the connection is open.
  private var dialer: Dialer?
  /// The connected socket; -1 until `isOpen`, and not used before.
  private var socket: Int32
  /// The address that has accepted the connection; nil until it is open.
  private(set) var endpoint: HostResolver.Endpoint?
  private let tls: TLSSession?

  /// Begins to connect; reads and writes continue this, and return `blocked` until the connection is open.
  ///
  /// - Throws: `badFile`, `tls`.
  init(to address: Address, by deadline: Instant) throws(AMQPError) {
    // An unusable file is reported before a connection is attempted.
    if let settings = address.tls {
      tls = try TLSSession(for: address, settings: settings)
    } else {
      tls = nil
    }
    (dialer, socket) = (Dialer(to: address, tls: tls, by: deadline), -1)
  }

  /// Takes ownership of a connected non-blocking socket.
  init(descriptor: Int32, tls: TLSSession? = nil) {
    (dialer, socket, self.tls) = (nil, descriptor, tls)
  }

  deinit {
    guard socket >= 0 else { return }
    tls?.sendCloseNotify()
    close(socket)
  }

  var descriptor: Int32? { isOpen ? socket : dialer?.descriptor }
  var isOpen: Bool { dialer == nil }
  /// Whether it waits until `descriptor` is writable; nil when the connection is open.
  var dialerNeedsWritable: Bool? { dialer?.needsWritable }
  /// When to continue, if `descriptor` is not ready before.
  var nextDeadline: Instant { dialer?.nextDeadline ?? .never }

  /// Continues to connect; nil when the connection is open.
  private mutating func dial(_ dialer: Dialer) -> IOResult? {
    do throws(AMQPError) {
      guard let peer = try dialer.advance() else { return .wouldBlock }
      (socket, endpoint, self.dialer) = (peer.socket, peer.endpoint, nil)
      return nil
    } catch {
      return .failed(error)
    }
  }

  /// Whether a read may succeed although poll(2) does not show it.
  var hasBufferedInput: Bool { dialer == nil && tls?.hasBufferedInput == true }

  /// Why TLS ended the connection, if the peer gave a reason.
  func tlsHandshakeError(operation: String) -> AMQPError? { tls?.handshakeError(operation: operation) }

  mutating func read(into buffer: UnsafeMutableRawBufferPointer) -> IOResult {
    if let dialer, let result = dial(dialer) { return result }
    if let tls { return unsafe tls.read(into: buffer) }
    while true {
      let count = unsafe recv(socket, buffer.baseAddress, buffer.count, 0)
      if count > 0 { return .transferred(count) }
      if count == 0 { return .endOfStream }
      switch errno {
      case EINTR: continue
      case EAGAIN: return .wouldBlock
      case ECONNRESET: return .endOfStream
      default:
        return .failed(AMQPError(errno: errno, kind: .connectionLost, operation: "read from the broker"))
      }
    }
  }

  /// Writes as many bytes as the socket accepts; with `hasMore` the kernel may wait for more before it sends them.
  mutating func write(_ bytes: UnsafeRawBufferPointer, hasMore: Bool) -> IOResult {
    if let dialer, let result = dial(dialer) { return result }
    if let tls { return unsafe tls.write(bytes) }
    return unsafe Self.send(bytes, to: socket, hasMore: hasMore)
  }

  /// Whether TLS holds written bytes that are not sent yet; `flush()` sends them.
  var hasBufferedOutput: Bool { dialer == nil && tls?.hasBufferedOutput == true }

  mutating func flush() -> IOResult { tls?.flush() ?? .transferred(0) }

  /// send(2), without SIGPIPE.
  static func send(_ bytes: UnsafeRawBufferPointer, to descriptor: Int32, hasMore: Bool = false) -> IOResult {
    let flags = Int32(MSG_NOSIGNAL | (hasMore ? MSG_MORE : 0))
    while true {
      let count = unsafe Glibc.send(descriptor, bytes.baseAddress, bytes.count, flags)
      if count >= 0 { return .transferred(count) }
      switch errno {
      case EINTR: continue
      case EAGAIN: return .wouldBlock
      default: return .failed(AMQPError(errno: errno, kind: .connectionLost, operation: "send to the broker"))
      }
    }
  }
}
