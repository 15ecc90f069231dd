import Foundation

/// A pool of brokers for tests that stop or kill a broker, raise its alarms or change its settings.
///
/// A test has exclusive use of its broker until the test ends, and must undo its changes to the settings. A broker that
/// a test leaves stopped is restarted for the next test.
public enum DisposableBroker {
  /// The maximum message size of these brokers, in bytes.
  ///
  /// It is the same for all tests, because RabbitMQ 4.x reads this setting only at startup.
  public static let largestMessage = 1_000_000

  /// Returns the current test's broker, after restarting or thawing it if necessary.
  public static func get() throws -> Broker {
    guard let lease = Lease.current else {
      throw Program.Failed(message: "no test of a pool asks for a broker")
    }
    let broker = try lease.broker()
    try broker.recover()
    return broker
  }

  /// Starts a new broker for the pool.
  fileprivate static func start() throws -> Broker {
    let broker = try Broker.start { directory in
      // The broker retries dead-lettering a task every 3 s instead of every 180 s.
      let settings =
        "{max_message_size, \(largestMessage)}, {dead_letter_worker_publisher_confirm_timeout, 3000}"
      try "[{rabbit, [\(settings)]}].".write(
        toFile: "\(directory)/advanced.config", atomically: true, encoding: .utf8)
    }
    // A kill just after a broker has created its first stream breaks that stream for good (`BrokenRegistryTests`). If
    // that stream were the registry, a test that kills its broker would break the later tests on the same broker.
    try Peer.declare("first-stream", #"{"x-queue-type": "stream"}"#, at: broker)
    try Peer.delete("first-stream", at: broker)
    try broker.writeDefinitions()
    return broker
  }

  /// One test's claim on a broker, which is taken from the pool when the test first needs it.
  final class Lease: @unchecked Sendable {
    @TaskLocal static var current: Lease?

    /// Limits the number of brokers, so that a test may have to wait for a free broker.
    ///
    /// The tests share a few brokers, because starting a broker takes five seconds of processor time.
    private static let places = DispatchSemaphore(value: 3)
    private static let lock = NSLock()
    /// The brokers that no test is using; guarded by `lock`.
    nonisolated(unsafe) private static var free: [Broker] = []

    /// The test's broker, which needs no lock because only that test accesses it.
    private var borrowed: Broker?

    fileprivate func broker() throws -> Broker {
      if let borrowed { return borrowed }
      Self.places.wait()
      do {
        let broker = try Self.lock.withLock { Self.free.popLast() } ?? start()
        borrowed = broker
        return broker
      } catch {
        Self.places.signal()
        throw error
      }
    }

    /// Puts the broker back into the pool.
    func end() {
      guard let borrowed else { return }
      Self.lock.withLock { Self.free.append(borrowed) }
      Self.places.signal()
    }
  }
}

extension Broker {
  /// Whether the server's process exists.
  private var isRunning: Bool { server.map { Glibc.kill($0, 0) == 0 } ?? false }

  /// Restarts the broker if a test left it stopped, or thaws it if a test left it frozen.
  func recover() throws {
    if isRunning { return try thaw() }
    try stop()
    try restart()
  }
}
