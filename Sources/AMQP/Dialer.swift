internal import Glibc
internal import SystemSupport

/// Opens a TCP connection to the first of a host's addresses that answers (RFC 8305), and performs the TLS handshake.
///
/// It never blocks: its owner calls `advance()` when `descriptor` is ready or `nextDeadline` has passed.
final class Dialer {
  private enum State { case resolving, connecting, handshaking }

  /// How long an address has before the next one is tried, too.
  private static let connectionAttemptDelay = Duration.milliseconds(250)

  private let host: String
  private let tls: TLSSession?
  private let deadline: Instant
  /// nil when the address is known.
  private let resolver: HostResolver?
  private var state = State.resolving
  private var untriedEndpoints: ArraySlice<HostResolver.Endpoint> = []
  /// When to try the next address, if there is one.
  private var nextAttemptAt = Instant.past
  /// When to continue at the latest: of several sockets, a caller waits for the last one only.
  private var nextPollAt = Instant.past
  /// The sockets that are being connected, and their addresses; when one is, the others are closed.
  private var attempts: [(socket: Int32, endpoint: HostResolver.Endpoint)] = []
  /// Why the last address refused the connection, or why none accepted it.
  private var failure: AMQPError?
  private var hasFailed = false

  init(to address: Address, tls: TLSSession?, by deadline: Instant) {
    (host, self.tls, self.deadline) = (address.host, tls, deadline)
    resolver = address.pinnedEndpoint == nil ? HostResolver(host: address.host, port: address.port) : nil
    if let endpoint = address.pinnedEndpoint { (state, untriedEndpoints) = (.connecting, [endpoint]) }
  }

  deinit { for attempt in attempts { close(attempt.socket) } }

  var descriptor: Int32? { state == .resolving ? resolver?.descriptor : attempts.last?.socket }
  /// Whether it waits until `descriptor` is writable, instead of readable.
  var needsWritable: Bool { state == .connecting || state == .handshaking && tls?.hasBufferedOutput == true }
  var nextDeadline: Instant { state == .connecting ? min(nextPollAt, deadline) : deadline }

  /// Continues as far as possible without blocking.
  ///
  /// - Returns: the non-blocking socket, which the caller then owns, and its address; nil while it is not connected.
  /// - Throws: `unresolvable`, `unreachable`, `resourceShortage`, `noBroker` or `tls`; further calls throw the same error.
  func advance() throws(AMQPError) -> (socket: Int32, endpoint: HostResolver.Endpoint)? {
    if hasFailed, let failure { throw failure }
    do throws(AMQPError) {
      if state == .resolving, let resolver {
        guard let endpoints = try resolver.endpoints(by: deadline) else { return nil }
        (state, untriedEndpoints) = (.connecting, Self.interleavedByFamily(endpoints)[...])
      }
      if state == .connecting {
        guard let socket = try connect() else { return nil }
        state = .handshaking
        try tls?.beginHandshake(on: socket)
      }
      if let tls { guard try tls.continueHandshake(by: deadline) else { return nil } }
    } catch {
      (failure, hasFailed) = (error, true)
      throw error
    }
    return attempts.popLast()
  }

  /// IPv6 and IPv4 in turn, so that a family without a route delays the connection only once.
  private static func interleavedByFamily(_ endpoints: [HostResolver.Endpoint]) -> [HostResolver.Endpoint] {
    let first = endpoints.filter { $0.family == endpoints.first?.family }
    let second = endpoints.filter { $0.family != endpoints.first?.family }
    return (0..<max(first.count, second.count)).flatMap { index in
      [first, second].compactMap { index < $0.count ? $0[index] : nil }
    }
  }

  /// Starts to connect to the next address when one has failed or has not answered for a while.
  ///
  /// - Returns: the first socket that is connected; nil while none is.
  private func connect() throws(AMQPError) -> Int32? {
    while true {
      for (socket, _) in attempts where isReady(socket, for: POLLOUT) {
        var (code, size) = (Int32(0), socklen_t(4))
        unsafe getsockopt(socket, SOL_SOCKET, SO_ERROR, &code, &size)
        guard code != 0 else {
          for other in attempts where other.socket != socket { close(other.socket) }
          attempts.removeAll { $0.socket != socket }
          return socket
        }
        recordFailure(errno: code)
        close(socket)
        attempts.removeAll { $0.socket == socket }
      }
      if deadline.hasPassed && !attempts.isEmpty {
        throw AMQPError(errno: ETIMEDOUT, kind: .unreachable, operation: "connect")
      }
      guard attempts.isEmpty || nextAttemptAt.hasPassed && !untriedEndpoints.isEmpty else {
        nextPollAt =
          attempts.count > 1 ? .after(.milliseconds(10)) : untriedEndpoints.isEmpty ? .never : nextAttemptAt
        return nil
      }
      guard let next = untriedEndpoints.popFirst() else {
        throw failure
          ?? AMQPError(.unresolvable, operation: "connect", detail: "the name '\(host)' has no address")
      }
      startAttempt(to: next)
    }
  }

  private func recordFailure(errno code: Int32) {
    failure = AMQPError(errno: code, kind: .unreachable, operation: "connect")
    nextAttemptAt = .past
  }

  private func startAttempt(to endpoint: HostResolver.Endpoint) {
    nextAttemptAt = .after(Self.connectionAttemptDelay)
    let type = endpoint.socketType | Int32(SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let socket = Glibc.socket(endpoint.family, type, 0)
    guard socket >= 0 else { return recordFailure(errno: errno) }
    Self.configure(socket)
    let result = unsafe endpoint.address.withUnsafeBytes {
      unsafe Glibc.connect(
        socket, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
    }
    guard result == 0 || errno == EINPROGRESS else {
      recordFailure(errno: errno)
      close(socket)
      return
    }
    attempts.append((socket, endpoint))
  }

  /// Without heartbeats, only the kernel's probes keep a connection in the tables of firewalls and NAT.
  ///
  /// The kernel takes no megabytes that it cannot send yet: time limits count from when it took the last bytes.
  private static func configure(_ socket: Int32) {
    let tcp = Int32(IPPROTO_TCP)
    let options = [
      (tcp, TCP_NODELAY, 1), (SOL_SOCKET, SO_KEEPALIVE, 1),
      // Seconds until the first probe, seconds between probes, and how many may remain unanswered.
      (tcp, TCP_KEEPIDLE, 60), (tcp, TCP_KEEPINTVL, 10), (tcp, TCP_KEEPCNT, 6),
      (tcp, TCP_NOTSENT_LOWAT, 1 << 18),
    ]
    for (level, name, value) in options {
      var value = Int32(value)
      unsafe setsockopt(socket, level, name, &value, 4)
    }
  }
}
