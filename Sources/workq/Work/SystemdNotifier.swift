internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Sends systemd the worker's readiness, status and shutdown, and the watchdog's keep-alives, as sd_notify(3) does.
///
/// The keep-alives come from the worker's event loop. The notifier never waits for systemd, so a datagram is dropped if
/// the socket is full. Readiness and status are then sent again with the next keep-alive.
final class SystemdNotifier: WorkerObserver {
  private enum Phase: Equatable {
    /// The worker is trying its brokers for the first time, and systemd waits for the result.
    case starting
    /// No broker has worked yet, and the worker keeps trying. It counts as ready, so that it does not hold up a boot.
    case waitingForBroker(reason: String)
    /// The worker has begun to consume, although it may have lost its connection since.
    case working
  }

  /// The time that each extension of the start timeout allows for connecting, which is longer than an attempt takes.
  private static let connectAllowance: Duration = .seconds(60)
  /// How often the start timeout is extended until the worker is ready.
  private static let timeoutExtensionInterval: Duration = .seconds(1)
  private static let maxProgressInterval: Duration = .seconds(1)
  /// How many running tasks the status names.
  private static let maxListedTasks: Int = 3
  /// The size of `sun_path` in `sockaddr_un`, which must also hold a NUL.
  private static let socketPathSize: Int = 108

  /// One second, or half of the watchdog's timeout if that is shorter.
  let progressInterval: Duration
  private let descriptor: Int32
  /// The hosts, ports and virtual hosts of the configured brokers.
  private let brokerLocations: String
  private let hasWatchdog: Bool
  private var lastSentStatus: String?
  private var phase: Phase = .starting
  /// Whether the socket has accepted `READY=1`, without which systemd kills the worker after the start timeout.
  private var hasSentReadiness: Bool = false
  private var nextTimeoutExtensionTime: Instant = .after(SystemdNotifier.timeoutExtensionInterval)

  /// Connects to the socket that `NOTIFY_SOCKET` names; fails if there is no such socket.
  init?(brokerLocations: String) {
    guard let path = Environment.path("NOTIFY_SOCKET")?.bytes else { return nil }
    guard path.count > 1, path.count < Self.socketPathSize else { return nil }
    guard let descriptor = Self.connect(to: path) else { return nil }
    self.descriptor = descriptor
    self.brokerLocations = brokerLocations
    let isWatchedProcess = Environment["WATCHDOG_PID"].map { $0 == "\(getpid())" } ?? true
    let watchdogMicroseconds = isWatchedProcess ? Environment["WATCHDOG_USEC"].flatMap { Int64($0) } : nil
    hasWatchdog = watchdogMicroseconds != nil
    let keepAliveInterval = watchdogMicroseconds.map { Duration.microseconds($0) / 2 }
    progressInterval = min(Self.maxProgressInterval, keepAliveInterval ?? Self.maxProgressInterval)
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .consuming:
      phase = .working
      sendReadinessIfNeeded()
    // Without a delay, the worker only moves on to the next broker of its list, and may exit after the last one.
    case .unreachable(let error, let retryDelay?) where phase != .working && retryDelay > .zero:
      phase = .waitingForBroker(reason: error.fullDescription)
      sendReadinessIfNeeded()
    case .progress where phase == .starting:
      if nextTimeoutExtensionTime.hasPassed { extendStartTimeout() }
    case .progress(let state):
      sendReadinessIfNeeded()
      sendStatusAndWatchdog(state)
    case .stopping(.signal, _, _):
      // systemd kills the worker some time after `STOPPING=1`. A worker that stops for another reason than a signal
      // does not send it, so that the worker can finish its tasks.
      send("STOPPING=1")
    default:
      break
    }
  }

  private func sendReadinessIfNeeded() {
    if !hasSentReadiness { hasSentReadiness = send("READY=1") }
  }

  /// Requests more time to start, because trying each broker once can take longer than systemd's start timeout.
  private func extendStartTimeout() {
    nextTimeoutExtensionTime = .after(Self.timeoutExtensionInterval)
    let microseconds = Self.connectAllowance.milliseconds * 1000
    send("EXTEND_TIMEOUT_USEC=\(microseconds)")
  }

  /// Sends a keep-alive if there is a watchdog, and the status if it has changed.
  private func sendStatusAndWatchdog(_ state: WorkerState) {
    var lines = hasWatchdog ? ["WATCHDOG=1"] : []
    let status =
      switch phase {
      case .waitingForBroker(let reason): "waiting for \(brokerLocations): \(reason)".sanitized
      case .starting, .working: Self.statusText(for: state)
      }
    if status != lastSentStatus { lines.append("STATUS=\(status)") }
    guard !lines.isEmpty else { return }
    if send(lines.joined(separator: "\n")) { lastSentStatus = status }
  }

  /// Returns a text such as "connected to mq1:5672/, 1 running, 120 done, 2 parked; [123] resize cat.jpg for 5 min".
  static func statusText(for state: WorkerState) -> String {
    let tasks = state.oldestRunningTasks.prefix(maxListedTasks)
      .map { "\($0.title) for \($0.elapsedTime.formatted)" }
    let taskList = tasks.isEmpty ? "" : "; \(tasks.joined(separator: ", "))"
    return "\(state.connectionSummary), \(state.taskSummary)\(taskList)"
  }

  /// Connects to a socket with an absolute path, or to an abstract socket if the name begins with "@".
  private static func connect(to path: [UInt8]) -> Int32? {
    let isAbstract = path[0] == UInt8(ascii: "@")
    guard isAbstract || path[0] == UInt8(ascii: "/") else { return nil }
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    // The name of an abstract socket begins with a NUL, whereas a path ends with a NUL.
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { bytes in
      unsafe bytes.copyBytes(from: path)
      if isAbstract { unsafe bytes[0] = 0 }
    }
    let addressLength = socklen_t(MemoryLayout<sa_family_t>.size + path.count + (isAbstract ? 0 : 1))
    let type = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let descriptor = socket(AF_UNIX, type, 0)
    guard descriptor >= 0 else { return nil }
    let result = unsafe withUnsafePointer(to: &address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe Glibc.connect(descriptor, $0, addressLength)
      }
    }
    guard result == 0 else {
      close(descriptor)
      return nil
    }
    return descriptor
  }

  /// Sends a datagram, and returns whether the socket has accepted it.
  @discardableResult
  private func send(_ text: String) -> Bool {
    let bytes = Array(text.utf8)
    return unsafe Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) >= 0
  }
}
