import Foundation

/// A program to run, with its arguments and environment.
public struct Program {
  public var path: String
  public var arguments: [String]
  public var environment: [String: String] = Program.baseEnvironment
  /// Whether the program runs in a terminal, into which `RunningProgram.type(_:)` types.
  private(set) var isTerminal = false

  /// The environment of every program, which is the same on a desktop, in CI and in a container.
  ///
  /// `run-with-broker` sets most of the inherited variables. Without STATE_DIRECTORY, a worker on an overlay root would
  /// have no crash marker.
  private static let baseEnvironment: [String: String] = {
    let inherited: Set = [
      "PATH", "HOME", "LINK", "TMPDIR", "AMQP_URL", "XDG_STATE_HOME", "WORKQ_BINARY", "WORKQ_BROKER_ROOT",
      "WORKQ_BROKER_MOVED_ON", "WORKQ_TEST_BROKER", "WORKQ_TEST_BROKERS",
    ]
    var environment = ProcessInfo.processInfo.environment.filter { inherited.contains($0.key) }
    environment["LANG"] = "C.UTF-8"
    environment["SHELL"] = "/bin/sh"
    environment["TERM"] = "xterm"
    environment["STATE_DIRECTORY"] = environment["XDG_STATE_HOME"].map { "\($0)/workq" }
    return environment
  }()

  public init(_ path: String, _ arguments: [String]) {
    self.path = path
    self.arguments = arguments
  }

  /// Returns a program that runs the `workq` binary under test.
  ///
  /// AMQP_URL selects the broker.
  public static func workq(_ arguments: String...) -> Program {
    workq(arguments)
  }

  public static func workq(_ arguments: [String]) -> Program {
    Program(TestEnvironment.binary, arguments)
  }

  /// Returns this program with AMQP_URL set to the broker's URL.
  public func at(_ broker: Broker) -> Program {
    var program = self
    program.environment["AMQP_URL"] = broker.url
    return program
  }

  /// Returns this program with the variable that makes it create classic queues instead of default queues.
  public func creatingClassicQueues() -> Program {
    var program = self
    program.environment["WORKQ_QUEUE_TYPE"] = "classic"
    return program
  }

  /// Returns this program wrapped in script(1), which gives it a terminal that echoes its input.
  public func inTerminal() -> Program {
    let quoted = ([path] + arguments).map { "'" + $0.replacing("'", with: #"'\''"#) + "'" }
    // The terminal needs a size, because workq treats a terminal without a size as a log.
    var program = Program(
      "/usr/bin/script",
      ["-qefc", "stty rows 24 cols 80; exec " + quoted.joined(separator: " "), "/dev/null"])
    program.environment = environment
    program.isTerminal = true
    return program
  }

  /// Returns this program as a job of a shell with job control at a terminal, as if a person had typed it.
  public func inInteractiveShell() -> Program {
    var program = self
    program.path = "/bin/bash"
    program.arguments = ["-c", "set -m; \"$@\"; exit", "bash", path] + arguments
    return program.inTerminal()
  }

  /// The user and the group of `unprivileged()`, if the tests run as root.
  public static let ordinaryUserID = 64998

  /// Returns this program as it runs for an ordinary user, even if the tests run as root.
  public func unprivileged() -> Program {
    guard geteuid() == 0 else { return self }
    var program = self
    program.path = "/usr/bin/setpriv"
    program.arguments =
      ["--reuid=\(Self.ordinaryUserID)", "--regid=\(Self.ordinaryUserID)", "--clear-groups", path] + arguments
    program.environment["HOME"] = "/nonexistent"
    return program
  }

  /// Returns this program without any directory for a crash marker, like a worker in a container without a volume.
  public func withoutCrashMarker() -> Program {
    var program = self
    for name in ["STATE_DIRECTORY", "XDG_STATE_HOME", "HOME"] { program.environment[name] = nil }
    return program
  }

  /// Returns this program with its own pid in a variable, as systemd starts a service.
  public func withOwnPID(in variable: String) -> Program {
    var program = self
    program.path = "/bin/sh"
    program.arguments = ["-c", "export \(variable)=$$; exec \"$@\"", "sh", path] + arguments
    return program
  }

  /// Runs the program until it exits, or kills it and throws after `limit` seconds.
  ///
  /// `input` becomes the program's stdin; nil means /dev/null.
  public func run(input: [UInt8]? = nil, limit: Double = 180) throws -> Result {
    let running = try start(input: input)
    return try running.end(within: limit)
  }

  /// Runs the program, and throws an error that contains its stdout and stderr unless it exits with 0.
  @discardableResult
  public func succeed(input: [UInt8]? = nil) throws -> Result {
    let result = try run(input: input)
    guard result.status == 0 else {
      throw Failed(message: "\(path) \(arguments.joined(separator: " ")): \(result.output)\(result.error)")
    }
    return result
  }

  /// The error that test support code throws when it cannot do its work.
  public struct Failed: Error, CustomStringConvertible {
    let message: String
    public var description: String { message }
    public init(message: String) { self.message = message }
  }

  /// Starts the program with its stdout and stderr redirected to files, so that it never blocks on a reader.
  public func start(input: [UInt8]? = nil) throws -> RunningProgram {
    try RunningProgram(self, input: input)
  }

  /// The exit code and the output of a program.
  public struct Result {
    /// The exit code; 128+N when signal N killed it.
    public let status: Int32
    public let outputBytes: [UInt8]
    public let error: String
    public var output: String { String(decoding: outputBytes, as: UTF8.self) }
    public var outputLines: [String] { output.split(separator: "\n").map(String.init) }
  }
}
