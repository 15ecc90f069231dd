import Foundation

/// Settings that `make test` passes to the tests in environment variables.
public enum TestEnvironment {
  /// Whether the tests run with a private broker.
  static var hasBroker: Bool { ProcessInfo.processInfo.environment["WORKQ_TEST_BROKER"] != nil }
  /// Whether this run repeats only the version-dependent tests, on another RabbitMQ than the installed one.
  public static let isRepetition = ProcessInfo.processInfo.environment["WORKQ_TEST_REPETITION"] != nil
  /// Whether this run has only the tests with the trait `.slow`, or only the others; nil if it has both.
  static let runsSlowTests = ProcessInfo.processInfo.environment["WORKQ_TEST_SLOW"].map { $0 == "1" }
  /// Whether the tests run all their cases (`ALL=1`), and not only the cases that a change is most likely to break.
  public static let runsAll = ProcessInfo.processInfo.environment["ALL"] != nil
  /// The path of the `workq` binary under test.
  public static var binary: String { value("WORKQ_BINARY") }
  /// The directory that contains the test executable.
  public static let build = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    .deletingLastPathComponent().path
  /// Whether the programs were built with a sanitizer.
  ///
  /// A sanitizer intercepts system calls, and so conflicts with the simulation, which does the same.
  public static let isSanitized = build.contains("/address/") || build.contains("/thread/")
  /// Whether this is the build of `make coverage`.
  public static let measuresCoverage = build.contains(".build/coverage/")
  /// The variables that configure the sanitizer, which a program needs even if its test gives it a minimal environment.
  static let sanitizerOptions = ProcessInfo.processInfo.environment.filter {
    isSanitized && ["ASAN_OPTIONS", "TSAN_OPTIONS"].contains($0.key)
  }
  /// The root directory of the repository.
  public static let repository = URL(filePath: #filePath).deletingLastPathComponent()
    .deletingLastPathComponent().deletingLastPathComponent().path

  /// Returns the sorted names of the files with a suffix in a directory, as the cases of a test.
  ///
  /// The run ends if there are none, because a test without cases would pass.
  public static func fileNames(in directory: String, suffix: String = "") -> [String] {
    do {
      let names = try FileManager.default.contentsOfDirectory(atPath: directory).filter {
        $0.hasSuffix(suffix)
      }
      precondition(!names.isEmpty, "\(directory) has no file *\(suffix)")
      return names.sorted()
    } catch {
      fatalError("cannot list \(directory): \(error)")
    }
  }

  /// Returns the number in the environment variable `WORKQ_TEST_<name>`, or `usual` if there is none.
  ///
  /// To make a test longer, set the variable by hand; no target of `make` does.
  public static func count(_ name: String, _ usual: Int) -> Int {
    ProcessInfo.processInfo.environment["WORKQ_TEST_\(name)"].flatMap { Int($0) } ?? usual
  }

  static func value(_ name: String) -> String {
    guard let value = ProcessInfo.processInfo.environment[name] else {
      fatalError("\(name) is not set: run these tests with 'make test', which starts a private broker")
    }
    return value
  }
}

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

  /// Kills the server, as a power failure would.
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

  /// The RabbitMQ version of the server.
  public var version: RabbitMQVersion {
    get throws {
      let text = try Self.script(["version", directory])
      guard let version = RabbitMQVersion(text) else { throw Program.Failed(message: "no version: \(text)") }
      return version
    }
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

/// Declares a queue with a unique name, so that no later command has to create it, and returns the name.
public func emptyQueue(_ purpose: String = #function) throws -> String {
  let name = freshQueue(purpose)
  _ = try Program.workq("declare", name).succeed()
  return name
}

/// Returns a unique queue name, without declaring the queue.
public func freshQueue(_ purpose: String = #function) -> String {
  let letters = purpose.prefix { $0 != "(" }.map { $0.isLetter && $0.isASCII ? $0 : "-" }
  return "test-\(String(letters).prefix(40))-\(UUID().uuidString.prefix(8))"
}
