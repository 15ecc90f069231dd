internal import Glibc
internal import SystemSupport

/// Opens a TCP connection to the first of a host's addresses that accepts it (RFC 8305), and performs the TLS
/// handshake.
///
/// The dialer never blocks. Its owner calls `advance()` when `descriptor` is ready or `nextDeadline` has passed.
final class Dialer {
  /// A non-blocking socket, and the address that it is connected or being connected to.
  struct Attempt {
    let socket: Int32
    let endpoint: HostResolver.Endpoint
  }

  private enum State { case resolving, connecting, handshaking }

  /// How long an attempt runs alone before the next address is tried as well.
  private static let connectionAttemptDelay: Duration = .milliseconds(250)
  /// How often concurrent attempts are checked, because the owner waits only for the socket of the newest attempt.
  private static let concurrentPollInterval: Duration = .milliseconds(10)
  /// The idle time before the first TCP keep-alive probe.
  private static let keepAliveIdleSeconds: Int32 = 60
  private static let keepAliveIntervalSeconds: Int32 = 10
  /// The number of probes without a response after which the kernel drops the connection.
  private static let keepAliveProbeCount: Int32 = 6
  /// The number of unsent bytes in the socket above which the kernel accepts no more.
  private static let maxUnsentKernelBytes: Int32 = 1 << 18

  private let host: String
  private let tls: TLSSession?
  private let deadline: Instant
  /// The look-up of the host's name, or nil if the address is pinned to an IP address.
  private let resolver: HostResolver?
  private var state: State = .resolving
  private var untriedEndpoints: ArraySlice<HostResolver.Endpoint> = []
  /// When to try the next address, if there is one.
  private var nextAttemptAt: Instant = .past
  /// When `advance()` must be called again while sockets are being connected.
  private var nextPollAt: Instant = .past
  /// The attempts in progress; when one of them succeeds, the others are closed.
  private var attempts: [Attempt] = []
  /// Why the latest attempt has failed.
  private var lastAttemptError: AMQPError?
  /// The error that has ended the dialing, which each further `advance()` throws again.
  private var finalError: AMQPError?

  init(to address: Address, tls: TLSSession?, by deadline: Instant) {
    host = address.host
    self.tls = tls
    self.deadline = deadline
    if let endpoint = address.pinnedEndpoint {
      resolver = nil
      state = .connecting
      untriedEndpoints = [endpoint]
    } else {
      resolver = HostResolver(host: address.host, port: address.port)
    }
  }

  deinit { for attempt in attempts { close(attempt.socket) } }

  /// The descriptor that the owner waits for, if there is one.
  var descriptor: Int32? { state == .resolving ? resolver?.descriptor : attempts.last?.socket }
  /// Whether the owner must wait for `descriptor` to become writable, instead of readable.
  var needsWritable: Bool {
    state == .connecting || (state == .handshaking && tls?.hasBufferedOutput == true)
  }
  var nextDeadline: Instant { state == .connecting ? min(nextPollAt, deadline) : deadline }

  /// Continues as far as possible without blocking.
  ///
  /// - Returns: The successful attempt, whose socket the caller then owns, or nil while there is none.
  /// - Throws: `unresolvable`, `unreachable`, `resourceShortage`, `noBroker` or `tls`. Further calls throw the same
  ///   error.
  func advance() throws(AMQPError) -> Attempt? {
    if let finalError { throw finalError }
    do throws(AMQPError) {
      if state == .resolving, let resolver {
        guard let endpoints = try resolver.pollEndpoints(by: deadline) else { return nil }
        state = .connecting
        untriedEndpoints = Self.interleavedByFamily(endpoints)[...]
      }
      if state == .connecting {
        guard let socket = try connect() else { return nil }
        state = .handshaking
        try tls?.beginHandshake(on: socket)
      }
      if let tls {
        let isComplete = try tls.continueHandshake(by: deadline)
        guard isComplete else { return nil }
      }
    } catch {
      finalError = error
      throw error
    }
    return attempts.popLast()
  }

  /// Returns the addresses with IPv6 and IPv4 alternating, so that a family without a route causes only one delay.
  private static func interleavedByFamily(_ endpoints: [HostResolver.Endpoint]) -> [HostResolver.Endpoint] {
    let first = endpoints.filter { $0.family == endpoints.first?.family }
    let second = endpoints.filter { $0.family != endpoints.first?.family }
    return (0..<max(first.count, second.count)).flatMap { index in
      [first, second].compactMap { index < $0.count ? $0[index] : nil }
    }
  }

  /// Checks the attempts, and starts the next one when an attempt has failed or has been pending for a while.
  ///
  /// - Returns: The first socket that is connected, or nil while none is.
  private func connect() throws(AMQPError) -> Int32? {
    while true {
      if let socket = reapFinishedAttempts() { return socket }
      if deadline.hasPassed && !attempts.isEmpty {
        throw AMQPError(errno: ETIMEDOUT, kind: .unreachable, operation: "connect")
      }
      guard attempts.isEmpty || (nextAttemptAt.hasPassed && !untriedEndpoints.isEmpty) else {
        scheduleNextPoll()
        return nil
      }
      guard let next = untriedEndpoints.popFirst() else {
        throw lastAttemptError
          ?? AMQPError(.unresolvable, operation: "connect", detail: "the name '\(host)' has no address")
      }
      startAttempt(to: next)
    }
  }

  /// Closes the attempts that have failed; if one has succeeded, closes all others and returns its socket.
  private func reapFinishedAttempts() -> Int32? {
    for attempt in attempts where isReady(attempt.socket, for: POLLOUT) {
      let socket = attempt.socket
      var code: Int32 = 0
      var size = socklen_t(MemoryLayout<Int32>.size)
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
    return nil
  }

  private func scheduleNextPoll() {
    if attempts.count > 1 {
      nextPollAt = .after(Self.concurrentPollInterval)
    } else {
      nextPollAt = untriedEndpoints.isEmpty ? .never : nextAttemptAt
    }
  }

  /// Records why an attempt has failed, and lets the next attempt start at once.
  private func recordFailure(errno code: Int32) {
    lastAttemptError = AMQPError(errno: code, kind: .unreachable, operation: "connect")
    nextAttemptAt = .past
  }

  private func startAttempt(to endpoint: HostResolver.Endpoint) {
    nextAttemptAt = .after(Self.connectionAttemptDelay)
    let type = endpoint.socketType | Int32(SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let socket = Glibc.socket(endpoint.family, type, 0)
    guard socket >= 0 else {
      recordFailure(errno: errno)
      return
    }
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
    attempts.append(Attempt(socket: socket, endpoint: endpoint))
  }

  private static func configure(_ socket: Int32) {
    func setOption(_ name: Int32, to value: Int32, level: Int32 = Int32(IPPROTO_TCP)) {
      var value = value
      unsafe setsockopt(socket, level, name, &value, socklen_t(MemoryLayout<Int32>.size))
    }
    setOption(TCP_NODELAY, to: 1)
    // If heartbeats are off, only the kernel's probes keep an idle connection in the tables of firewalls and NAT.
    setOption(SO_KEEPALIVE, to: 1, level: SOL_SOCKET)
    setOption(TCP_KEEPIDLE, to: keepAliveIdleSeconds)
    setOption(TCP_KEEPINTVL, to: keepAliveIntervalSeconds)
    setOption(TCP_KEEPCNT, to: keepAliveProbeCount)
    // Timeouts count from when the kernel accepted the last bytes. If it accepted megabytes that it cannot send yet, a
    // large task would time out on a slow network.
    setOption(TCP_NOTSENT_LOWAT, to: maxUnsentKernelBytes)
  }
}
