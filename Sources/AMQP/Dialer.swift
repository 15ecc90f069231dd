internal import Glibc
internal import SystemSupport

/// Opens a TCP connection to the first of a host's addresses that answers (RFC 8305), and performs the TLS handshake.
///
/// It never blocks: its owner calls `advance()` when `descriptor` is ready or `nextDeadline` has passed.
final class Dialer {
  private enum Step { case resolving, connecting, handshaking }

  /// How long an address has before the next one is tried, too.
  private static let headStart = Duration.milliseconds(250)

  private let host: String
  private let tls: TLS?
  private let deadline: Instant
  /// nil when the address is known.
  private let resolver: HostResolver?
  private var step = Step.resolving
  private var rest: ArraySlice<HostResolver.Endpoint> = []
  /// When to try the next address, if there is one.
  private var nextStart = Instant.past
  /// When to continue at the latest: of several sockets, a caller waits for the last one only.
  private var nextLook = Instant.past
  /// The sockets that are being connected, and their addresses; when one is, the others are closed.
  private var attempts: [(socket: Int32, endpoint: HostResolver.Endpoint)] = []
  /// Why the last address refused the connection, or why none accepted it.
  private var failure: AMQPError?
  private var isOver = false

  init(to address: Address, _ tls: TLS?, by deadline: Instant) {
    (host, self.tls, self.deadline) = (address.host, tls, deadline)
    resolver = address.endpoint == nil ? HostResolver(host: address.host, port: address.port) : nil
    if let endpoint = address.endpoint { (step, rest) = (.connecting, [endpoint]) }
  }

  deinit { for attempt in attempts { close(attempt.socket) } }

  var descriptor: Int32? { step == .resolving ? resolver?.descriptor : attempts.last?.socket }
  /// Whether it waits until `descriptor` is writable, instead of readable.
  var waitsForWriting: Bool { step == .connecting || step == .handshaking && tls?.holdsOutput == true }
  var nextDeadline: Instant { step == .connecting ? min(nextLook, deadline) : deadline }

  /// Continues as far as possible without blocking.
  ///
  /// - Returns: the non-blocking socket, which the caller then owns, and its address; nil while it is not connected.
  /// - Throws: `unresolvable`, `unreachable`, `shortage`, `noBroker` or `tls`; further calls throw the same error.
  func advance() throws(AMQPError) -> (socket: Int32, endpoint: HostResolver.Endpoint)? {
    if isOver, let failure { throw failure }
    do throws(AMQPError) {
      if step == .resolving, let resolver {
        guard let endpoints = try resolver.endpoints(by: deadline) else { return nil }
        (step, rest) = (.connecting, Self.alternating(endpoints)[...])
      }
      if step == .connecting {
        guard let socket = try connect() else { return nil }
        step = .handshaking
        try tls?.beginHandshake(on: socket)
      }
      if let tls { guard try tls.handshake(by: deadline) else { return nil } }
    } catch {
      (failure, isOver) = (error, true)
      throw error
    }
    return attempts.popLast()
  }

  /// IPv6 and IPv4 in turn, so that a family without a route delays the connection only once.
  private static func alternating(_ endpoints: [HostResolver.Endpoint]) -> [HostResolver.Endpoint] {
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
        failed(code)
        close(socket)
        attempts.removeAll { $0.socket == socket }
      }
      if deadline.hasPassed && !attempts.isEmpty { throw AMQPError(code: ETIMEDOUT, .unreachable, "connect") }
      guard attempts.isEmpty || nextStart.hasPassed && !rest.isEmpty else {
        nextLook = attempts.count > 1 ? .after(.milliseconds(10)) : rest.isEmpty ? .never : nextStart
        return nil
      }
      guard let next = rest.popFirst() else {
        throw failure ?? AMQPError(.unresolvable, "connect", "the name '\(host)' has no address")
      }
      start(next)
    }
  }

  private func failed(_ code: Int32) {
    failure = AMQPError(code: code, .unreachable, "connect")
    nextStart = .past
  }

  private func start(_ endpoint: HostResolver.Endpoint) {
    nextStart = .after(Self.headStart)
    let type = endpoint.type | Int32(SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let socket = Glibc.socket(endpoint.family, type, 0)
    guard socket >= 0 else { return failed(errno) }
    Self.configure(socket)
    let result = unsafe endpoint.address.withUnsafeBytes {
      unsafe Glibc.connect(
        socket, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
    }
    guard result == 0 || errno == EINPROGRESS else {
      failed(errno)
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
