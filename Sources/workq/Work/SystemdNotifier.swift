internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Reports the worker's state to systemd (sd_notify(3)): ready, counters, stopping, and the watchdog's keep-alive
/// from the event loop.
///
/// It never waits for systemd: what the socket does not accept is dropped, and repeated by the next report.
final class SystemdNotifier: WorkerObserver {
  /// Longer than an attempt to connect takes.
  private static let connectAllowance = Duration.seconds(60)

  private let descriptor: Int32
  /// How often the worker must report its state.
  let progressInterval: Duration
  private let hasWatchdog: Bool
  private var lastSentStatus = ""
  /// When to ask for more time to start; `never` once the worker is ready.
  private var nextTimeoutExtensionTime = Instant.after(.seconds(1))

  /// - Returns: nil without a service manager.
  init?() {
    guard let path = Environment.path("NOTIFY_SOCKET")?.bytes, path.count > 1, path.count < 108 else {
      return nil
    }
    guard let descriptor = Self.connect(to: path) else { return nil }
    self.descriptor = descriptor
    let isForUs = Environment["WATCHDOG_PID"].map { $0 == "\(getpid())" } ?? true
    let watchdog = isForUs ? Environment["WATCHDOG_USEC"].flatMap { Int64($0) } : nil
    hasWatchdog = watchdog != nil
    progressInterval = min(.seconds(1), watchdog.map { .microseconds($0) / 2 } ?? .seconds(1))
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .consuming:
      nextTimeoutExtensionTime = .never
      send("READY=1")
    // A start that waits for the broker takes longer than systemd's start timeout.
    case .unreachable(_, let retry?) where nextTimeoutExtensionTime != .never: extendStartTimeout(by: retry)
    case .flushPoint where nextTimeoutExtensionTime.hasPassed: extendStartTimeout(by: .zero)
    case .progress(let state): sendStatusAndWatchdog(state)
    // systemd kills the worker some time after this: one that stops by itself finishes its tasks first.
    case .stopping(.signal, _, _): send("STOPPING=1")
    default: break
    }
  }

  private func extendStartTimeout(by delay: Duration) {
    nextTimeoutExtensionTime = .after(.seconds(1))
    send("EXTEND_TIMEOUT_USEC=\((delay + Self.connectAllowance).milliseconds * 1000)")
  }

  private func sendStatusAndWatchdog(_ state: WorkerState) {
    var lines = hasWatchdog ? ["WATCHDOG=1"] : []
    let status = Self.statusText(for: state)
    if status != self.lastSentStatus { lines.append("STATUS=\(status)") }
    self.lastSentStatus = status
    if !lines.isEmpty { send(lines.joined(separator: "\n")) }
  }

  /// "connected to mq1:5672/, 1 running, 120 done, 2 parked; [123] resize cat.jpg for 5 min".
  static func statusText(for state: WorkerState) -> String {
    let tasks = state.oldestRunningTasks.prefix(3).map { "\($0.title) for \($0.elapsedTime.formatted)" }
    let oldest = tasks.isEmpty ? "" : "; \(tasks.joined(separator: ", "))"
    return "\(state.connectionSummary), \(state.taskSummary)\(oldest)"
  }

  /// Connects to a socket in the file system, or with "@" to an abstract one.
  private static func connect(to path: [UInt8]) -> Int32? {
    guard [UInt8(ascii: "/"), UInt8(ascii: "@")].contains(path[0]) else { return nil }
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { bytes in
      unsafe bytes.copyBytes(from: path)
      if path[0] == UInt8(ascii: "@") { unsafe bytes[0] = 0 }
    }
    let length = socklen_t(2 + path.count + (path[0] == UInt8(ascii: "@") ? 0 : 1))
    let type = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let descriptor = socket(AF_UNIX, type, 0)
    guard descriptor >= 0 else { return nil }
    let result = unsafe withUnsafePointer(to: &address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe Glibc.connect(descriptor, $0, length)
      }
    }
    guard result == 0 else {
      close(descriptor)
      return nil
    }
    return descriptor
  }

  private func send(_ text: String) {
    let bytes = Array(text.utf8)
    _ = unsafe Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
  }
}
