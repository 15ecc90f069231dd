internal import Glibc
internal import SystemSupport

/// The byte stream of a connection, plain or over TLS, whose methods never block.
struct Transport: ~Copyable {
  enum IOResult: Equatable {
    /// This many bytes were read or written.
    case transferred(Int)
    /// The socket is not ready, or the connection is not open yet.
    case wouldBlock
    /// The peer has closed the connection.
    case endOfStream
    case failed(AMQPError)
  }

  /// The attempt to connect, or nil once the connection is open.
  private var dialer: Dialer?
  /// The connected socket, which is invalid and not used until `isOpen`.
  private var socket: Int32 = -1
  /// The address that has accepted the connection, or nil until the connection is open.
  private(set) var endpoint: HostResolver.Endpoint?
  private let tls: TLSSession?

  /// Begins to connect.
  ///
  /// Reads and writes continue the attempt, and return `wouldBlock` until the connection is open.
  ///
  /// - Throws: `badFile` or `tls`.
  init(to address: Address, by deadline: Instant) throws(AMQPError) {
    // TLS is set up first, so that an unusable file is reported before a connection is attempted.
    tls = if let settings = address.tls { try TLSSession(for: address, settings: settings) } else { nil }
    dialer = Dialer(to: address, tls: tls, by: deadline)
  }

  /// Takes ownership of a connected non-blocking socket.
  init(descriptor: Int32, tls: TLSSession? = nil) {
    socket = descriptor
    self.tls = tls
  }

  deinit {
    guard socket >= 0 else { return }
    tls?.sendCloseNotify()
    close(socket)
  }

  var descriptor: Int32? { isOpen ? socket : dialer?.descriptor }
  var isOpen: Bool { dialer == nil }
  /// Whether the attempt to connect waits for `descriptor` to become writable.
  var dialerNeedsWritable: Bool { dialer?.needsWritable == true }
  /// When the attempt to connect must be continued, even if `descriptor` is not ready.
  var nextDeadline: Instant { dialer?.nextDeadline ?? .never }

  /// Continues the attempt to connect, and takes over its socket when it has succeeded.
  private mutating func advance(_ dialer: Dialer) throws(AMQPError) {
    guard let attempt = try dialer.advance() else { return }
    socket = attempt.socket
    endpoint = attempt.endpoint
    self.dialer = nil
  }

  /// Whether a read may succeed although poll(2) does not report the socket as readable.
  var hasBufferedInput: Bool { dialer == nil && tls?.hasBufferedInput == true }

  /// Returns why TLS has ended the connection, if the peer has given a reason.
  func tlsHandshakeError(operation: String) -> AMQPError? { tls?.handshakeError(operation: operation) }

  mutating func read(into buffer: UnsafeMutableRawBufferPointer) -> IOResult {
    if let dialer {
      do throws(AMQPError) { try advance(dialer) } catch { return .failed(error) }
      guard isOpen else { return .wouldBlock }
    }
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
    if let dialer {
      do throws(AMQPError) { try advance(dialer) } catch { return .failed(error) }
      guard isOpen else { return .wouldBlock }
    }
    if let tls { return unsafe tls.write(bytes) }
    return unsafe Self.send(bytes, to: socket, hasMore: hasMore)
  }

  /// Whether TLS holds written bytes that are not sent yet; `flush()` sends them.
  var hasBufferedOutput: Bool { dialer == nil && tls?.hasBufferedOutput == true }

  /// Sends as many of the bytes that TLS holds as the socket accepts.
  mutating func flush() -> IOResult { tls?.flush() ?? .transferred(0) }

  /// Calls send(2) with `MSG_NOSIGNAL`, so that a closed connection does not raise SIGPIPE.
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
