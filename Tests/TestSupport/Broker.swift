import Foundation

/// A private RabbitMQ server with its own directory, managed by the script `broker`.
public struct Broker: Sendable {
  public let directory: String
  public let url: String

  /// The broker that all tests share; each test uses its own queues.
  public static let shared = Broker(
    directory: TestEnvironment.value("WORKQ_TEST_BROKER"), url: TestEnvironment.value("AMQP_URL"))

  /// Starts a new broker, which runs until a test stops it or the test run ends.
  ///
  /// `prepare` is called first, and may write configuration files into the broker's directory.
  public static func start(_ prepare: (_ directory: String) throws -> Void = { _ in }) throws -> Broker {
    let directory = "\(TestEnvironment.value("WORKQ_TEST_BROKERS"))/\(UUID().uuidString.prefix(8))"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    try prepare(directory)
    try script(["start", directory])
    let url = try script(["url", directory]).trimmingCharacters(in: .whitespacesAndNewlines)
    return Broker(directory: directory, url: url)
  }

  public func stop() throws { try Self.script(["stop", directory]) }

  /// Kills the server, whose unsynced writes stay in the page cache; for a power cut, use a `LoopDisk`, too.
  public func kill() throws { try Self.script(["kill", directory]) }

  /// Suspends the server with SIGSTOP, so that its connections stay open but it responds to nothing.
  public func freeze() throws { try signal(SIGSTOP) }

  /// Resumes a frozen server.
  public func thaw() throws { try signal(SIGCONT) }

  private func signal(_ signal: Int32) throws {
    guard let server, Glibc.kill(server, signal) == 0 else {
      throw Program.Failed(message: "no server in \(directory)")
    }
  }

  /// The server's pid.
  var server: Int32? {
    let text = try? String(contentsOfFile: "\(directory)/server.pid", encoding: .utf8)
    return text.flatMap { Int32($0.trimmingCharacters(in: .whitespacesAndNewlines)) }
  }

  /// Starts the server again, with the same data and port.
  public func restart() throws { try Self.script(["start", directory]) }

  /// Returns this broker with another URL, for example of a proxy, another user or another virtual host.
  public func with(url: String) -> Broker { Broker(directory: directory, url: url) }

  /// The port in the URL.
  public var port: Int { URLComponents(string: url)?.port ?? 0 }

  /// The virtual host in the URL, or in the first of several URLs.
  var virtualHost: String {
    let firstURL = String(url.prefix { $0 != "," })
    let path = URLComponents(string: firstURL)?.percentEncodedPath ?? ""
    let name = String(path.dropFirst()).removingPercentEncoding ?? ""
    return name.isEmpty ? "/" : name
  }

  /// The RabbitMQ version of the server.
  public var version: RabbitMQVersion {
    get throws {
      let text = try Self.script(["version", directory])
      guard let version = RabbitMQVersion(text) else { throw Program.Failed(message: "no version: \(text)") }
      return version
    }
  }

  /// The type of a work queue that workq creates without a stated type, in a virtual host whose default is classic.
  public var defaultWorkQueueType: String {
    get throws { try version >= RabbitMQVersion(3, 13) ? "quorum" : "classic" }
  }

  /// Returns the message with which workq reports that it has created this work queue without a stated type.
  public func reportOfNewQueue(_ name: String) throws -> String {
    let type = try defaultWorkQueueType == "quorum" ? "quorum" : "the broker's default type"
    return "declared the missing queue '\(name)' (\(type))"
  }

  /// Evaluates an Erlang expression in the broker and returns the value in Erlang syntax.
  ///
  /// This takes about 50 ms. rabbitmqctl is not used, because it starts an Erlang VM for each call, which keeps two
  /// processors busy for 1.5 s.
  ///
  /// - Throws: An error with Erlang's reason if the expression fails.
  @discardableResult
  public func evaluate(_ expression: String) throws -> String {
    try Self.script(["evaluate", directory, expression]).trimmingCharacters(in: .newlines)
  }

  @discardableResult
  static func script(_ arguments: [String]) throws -> String {
    try Program("\(TestEnvironment.repository)/Tests/TestSupport/broker", arguments).succeed().output
  }
}
