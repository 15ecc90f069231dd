import Foundation
import TestSupport
import Testing

/// Tests a broker that stops responding after each of its frames in turn, with and without TLS.
///
/// Each freeze point is tested with each command in `commands`. The tests with TLS, signals and a second host use fewer
/// commands, unless `ALL=1` is set.
@Suite(.live) struct FrozenPeerTests {
  /// A subcommand and its arguments; Q and R stand for the queues' names.
  struct Command: CustomTestStringConvertible, Sendable {
    let arguments: [String]
    var input: String?
    /// The number of tasks that the command publishes.
    var published: Int { arguments[0] == "publish" ? input?.split(separator: "\n").count ?? 1 : 0 }
    var testDescription: String { arguments.joined(separator: " ") }
  }

  enum Wire {
    case plain, tls

    var unit: FaultProxy.Unit { self == .plain ? .frame : .record }
  }

  /// The connection that freezes, from 1, and the number of frames or TLS records that it receives before.
  private struct FreezePoint {
    let connection: Int
    let unit: Int
    let name: String
  }

  static let commands = [
    Command(arguments: ["publish", "-q", "Q", "-l"], input: "one\ntwo\nthree\n"),
    Command(arguments: ["publish", "-q", "Q", "--unless-waiting", "99", "task"]),
    Command(arguments: ["publish", "-q", "Q", "--delay", "1h", "task"]),
    Command(arguments: ["declare", "Q", "--type", "classic"]), Command(arguments: ["status", "Q"]),
    Command(arguments: ["peek", "Q"]), Command(arguments: ["purge", "--force", "Q"]),
    Command(arguments: ["move", "Q", "R"]),
    Command(arguments: ["work", "-q", "Q", "--fake", "--dot", "0", "--drain"]),
    Command(arguments: ["work", "-q", "Q", "--drain", "--", "sh", "-c", "exit 1"]),
  ]

  /// One command for each loop that waits for a broker: a bulk publish, a queue request, browsing a queue, a worker.
  static let loops = TestEnvironment.runsAll ? commands : [0, 4, 7, 9].map { commands[$0] }
  /// The TLS cases, which are only a publisher and a worker, because the loops do not depend on the transport.
  static let secure = (TestEnvironment.runsAll ? loops : [loops[0], loops[3]]).map { ($0, Wire.tls) }
  static let cases = commands.map { ($0, Wire.plain) } + secure
  static let stops = loops.map { ($0, Wire.plain) } + secure
  /// The fail-over cases, which usually omit TLS, because fail-over does not depend on why the first host was lost.
  static let failovers = loops.map { ($0, Wire.plain) } + (TestEnvironment.runsAll ? secure : [])

  /// The broker of the runs without TLS.
  ///
  /// The runs of a test create dozens of quorum queues at once. On the shared broker, the retry queue of another test
  /// would wait behind them for up to half a minute.
  private static let plainBroker = Result { try Broker.start() }

  /// The broker of the runs with TLS.
  ///
  /// The runs of a test also begin dozens of TLS handshakes at once. On the shared broker with TLS, the login of another
  /// test would wait behind them for longer than the default of `--connect-timeout`.
  private static let tlsBroker = Result { try TLSBroker.start() }

  /// One run of a command, with its own proxy and its own queues: Q has three tasks, and R exists if it is named.
  private final class Run {
    let proxy: FaultProxy
    let queue: String
    /// A description of which connection froze, and after how many frames or TLS records.
    let point: String
    private let command: Command
    private let wire: Wire
    private let broker: Broker
    /// The URL and the port at which the broker is reached without the proxy.
    private let directURL: String
    private let directPort: Int

    private init(_ command: Command, _ wire: Wire, _ queue: String, _ broker: Broker, point: String) throws {
      self.command = command
      self.wire = wire
      self.queue = queue
      self.broker = broker
      self.point = point
      directURL = try wire == .plain ? broker.url : TLSBroker.url(of: broker)
      directPort = try #require(URL(string: directURL)?.port)
      proxy = try FaultProxy(toPort: directPort)
    }

    /// Makes the runs for these points, with all their queues.
    static func make(_ command: Command, _ wire: Wire, at points: [String]) throws -> [Run] {
      let broker = try wire == .plain ? plainBroker.get() : tlsBroker.get()
      let queues = points.map { _ in freshQueue("frozen") }
      try Peer.fill(queues, with: ["a", "b", "c"], at: broker)
      if command.arguments.contains("R") { try Peer.fill(queues.map { "\($0)-2" }, with: [], at: broker) }
      return try zip(queues, points).map { try Run(command, wire, $0, broker, point: $1) }
    }

    /// Returns the number of tasks in Q, in R, or waiting for a retry.
    func tasks() throws -> Int {
      try [queue, "\(queue)-2", retryQueue(of: queue, after: .seconds(10))].reduce(0) { sum, name in
        try exists(name, at: broker) ? sum + waiting(in: name, at: broker) : sum
      }
    }

    deinit { proxy.stop() }

    /// Starts the command; with `isPatient`, its time limits allow for a broker that is busy with other tests' queues.
    func start(_ options: [String], failsOver: Bool = false, isPatient: Bool = false) throws -> RunningProgram
    {
      var arguments = command.arguments.map { $0 == "Q" ? queue : $0 == "R" ? "\(queue)-2" : $0 }
      arguments.insert(contentsOf: ["--connect-timeout", isPatient ? "1m" : "5s"] + options, at: 1)
      if arguments[0] == "publish" {
        arguments.insert(contentsOf: ["--confirm-timeout", isPatient ? "2m" : "6s"], at: 1)
      }
      let silent = directURL.replacing(":\(directPort)", with: ":\(proxy.port)")
      let url = failsOver ? "\(silent),\(directURL)" : silent
      var program = try wire == .plain ? Program.workq(arguments) : TLSBroker.workq(arguments, url: url)
      program.environment["AMQP_URL"] = url
      return try program.start(input: command.input.map { Array($0.utf8) })
    }
  }

  /// The number of frames or TLS records that each of a command's connections receives when nothing freezes.
  private func count(_ command: Command, _ wire: Wire) throws -> [Int] {
    let run = try Run.make(command, wire, at: ["never"])[0]
    run.proxy.freeze(0, after: 0, wire.unit)
    let result = try run.start(["--heartbeat", "0"], isPatient: true).end()
    let leavesRetries = command.arguments.last == "exit 1"
    try #require(leavesRetries ? result.status == 75 : result.status <= 1, "\(result.error)")
    return run.proxy.unitsPassed
  }

  /// The points at which one of a command's connections can freeze.
  private func freezePoints(_ command: Command, _ wire: Wire) throws -> [FreezePoint] {
    let points = try count(command, wire).enumerated().flatMap { index, units in
      // Skip the middle of a long exchange, which consists of similar responses to the same request for many queues.
      (0..<units).filter { units < 60 || $0 < 16 || units - $0 <= 4 }.map {
        FreezePoint(connection: index + 1, unit: $0, name: "connection \(index + 1) after \($0) of \(units)")
      }
    }
    try #require(points.count >= 4)
    return points
  }

  /// Starts a command once for each of the points, all at the same time.
  private func start(
    _ command: Command, _ wire: Wire, at points: [FreezePoint], _ options: [String], failsOver: Bool = false
  ) throws -> [(run: Run, program: RunningProgram)] {
    try zip(points, Run.make(command, wire, at: points.map(\.name))).map { point, run in
      run.proxy.freeze(point.connection, after: point.unit, wire.unit)
      return (run, try run.start(options, failsOver: failsOver))
    }
  }

  @Test(arguments: cases)
  func `exits with a documented code when the broker stops responding, and loses no task`(
    command: Command, wire: Wire
  ) throws {
    let bounded =
      command.arguments[0] == "work" ? ["--heartbeat", "2s", "--no-reconnect"] : ["--heartbeat", "2s"]
    for (run, program) in try start(command, wire, at: freezePoints(command, wire), bounded) {
      let result = try program.end()
      let codes: Set<Int32> = [0, 1, 3, 69, 75]
      #expect(codes.contains(result.status), "\(run.point): \(result.status) \(result.error)")
      if result.status > 1 {
        #expect(
          result.error.split(separator: "\n").last?.hasPrefix("workq: ") == true,
          "\(run.point): \(result.error)")
      }
      // The broker requeues the program's unacked tasks when the connection ends.
      run.proxy.cut()
      guard command.arguments[0] != "purge" else { continue }
      let isDelayed = command.arguments.contains("--delay")
      let published = result.status == 0 && !isDelayed ? command.published : 0
      let done = result.output.ranges(of: "[x] Done").count
      try waitUntil("\(run.point): 3 tasks and \(published) published ones are there or done") {
        try run.tasks() + done >= 3 + published
      }
    }
  }

  @Test(arguments: stops)
  func `two signals end the program while the broker is silent`(command: Command, wire: Wire) throws {
    let all = try start(command, wire, at: freezePoints(command, wire), ["--heartbeat", "0"])
    for (run, program) in all {
      try waitUntil("\(run.point): silence") { run.proxy.hasFrozen || !program.isRunning }
    }
    for (_, program) in all { program.signal(SIGTERM) }
    for (run, program) in all {
      try waitUntil("\(run.point): the first signal has arrived") { try !program.hasPendingSignal() }
      program.signal(SIGINT)
    }
    for (run, program) in all {
      // A timeout would end the program after 30 s.
      let result = try program.end(within: 25)
      let codes: Set<Int32> = [0, 1, 69, 75, 128 + SIGTERM, 128 + SIGINT]
      #expect(codes.contains(result.status), "\(run.point): \(result.status) \(result.error)")
    }
  }

  @Test(.long, arguments: failovers)
  func `fails over to the next host when the first stops responding`(command: Command, wire: Wire) throws {
    // A purge or a move is not repeated automatically once it has removed or moved tasks.
    let stopsHalfway = ["purge", "move"].contains(command.arguments[0])
    // A worker cannot know whether a silent broker has processed its last acks.
    let mayBeUnsettled = command.arguments[0] == "work"
    let codes: Set<Int32> = stopsHalfway ? [0, 69] : mayBeUnsettled ? [0, 75] : [0]
    let points = try freezePoints(command, wire)
    // A busy broker cannot create the delay queues of all runs at once within a request's timeout.
    let createsDelayQueue = command.arguments[0] == "work" || command.arguments.contains("--delay")
    let groupSize = createsDelayQueue ? 16 : points.count
    var succeeded = 0
    for first in stride(from: 0, to: points.count, by: groupSize) {
      let group = Array(points[first...].prefix(groupSize))
      for (run, program) in try start(command, wire, at: group, ["--heartbeat", "5s"], failsOver: true) {
        let result = try program.end()
        if result.status == 0 || result.error.contains("add --wait-for-retries") { succeeded += 1 }
        #expect(codes.contains(result.status), "\(run.point): \(result.status) \(result.error)")
      }
    }
    // Fail-over must succeed at least at each freeze point of the login and the passive declare.
    #expect(succeeded >= 5)
  }

  @Test(.long) func `a request times out with 75 when heartbeats are off and the broker is silent`() throws {
    let run = try Run.make(Command(arguments: ["status", "Q"]), .plain, at: ["after its log-in"])[0]
    run.proxy.freeze(1, after: 4, .frame)
    let result = try run.start(["--heartbeat", "0"]).end()
    #expect(result.status == 75)
    #expect(
      result.error.contains("cannot inspect queue '\(run.queue)': no answer in time"), "\(result.error)")
  }

  @Test func `status --watch continues to connect when the terminal is resized`() throws {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let broker = Broker.shared.with(url: proxy.url(of: .shared))
    let options = ["--json", "--watch", "100ms", "--connect-timeout", "60s", queue]
    let watch = try Program.workq(["status"] + options).at(broker).start()
    try watch.waitForOutput("\n", count: 2)
    let connections = proxy.connections
    proxy.set(.frozen)
    proxy.cut()
    try waitUntil("it connects again") { proxy.connections > connections }
    watch.signal(SIGWINCH)
    proxy.set(.normal)
    let lines = watch.output.split(separator: "\n").count
    try watch.waitForOutput("\n", count: lines + 2)
    #expect(proxy.connections == connections + 1)
    #expect(watch.output.ranges(of: "disconnected").count == 1, "\(watch.output)")
    watch.signal(SIGTERM)
    try expect(watch.end().status, equals: 0)
  }

  @Test func `failed prints no task twice when it loses the connection to the first of two brokers`() throws {
    let queue = freshQueue()
    let body = String(repeating: "x", count: 1_000_000)
    try publish((10..<40).map { "\($0)\(body)" }, to: "\(queue).failed")
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    // A task has ten frames; the proxy freezes after about 20 of 30 tasks.
    proxy.freeze(1, after: 290, .frame)
    let urls = "\(proxy.url(of: .shared)),\(Broker.shared.url)"
    let list = try Program.workq("failed", queue, "--list", "--json", "--url", urls).start()
    try waitUntil("it has printed tasks") { proxy.hasFrozen && !list.output.isEmpty }
    proxy.cut()
    let result = try list.end()
    #expect(result.status == 69, "\(result.error)")
    let tasks = result.output.matches(of: /"body":"(\d\d)x/).map { $0.1 }
    #expect(!tasks.isEmpty)
    #expect(Set(tasks).count == tasks.count)
  }
}
