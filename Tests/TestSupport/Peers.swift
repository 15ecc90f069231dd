import AMQP
import Foundation
import Testing

/// Clients other than workq: Python scripts that use pika, and Debian's amqp-tools.
public enum Peer {
  /// Returns a program that runs one of the Python scripts in Tests/LiveTests/Tutorial.
  public static func python(_ script: String, _ arguments: String...) -> Program {
    let path = "\(TestEnvironment.repository)/Tests/LiveTests/Tutorial/\(script).py"
    var program = Program("/usr/bin/python3", [path] + arguments)
    program.environment["PYTHONDONTWRITEBYTECODE"] = "1"
    return program
  }

  /// Returns a program that runs one of Debian's amqp-tools.
  public static func amqp(_ tool: String, _ arguments: String..., at broker: Broker = .shared) -> Program {
    Program("/usr/bin/amqp-\(tool)", ["--url", broker.url] + arguments)
  }

  /// Declares a queue with pika; `arguments` is a JSON object.
  public static func declare(
    _ queue: String, _ arguments: String, durable: Bool = true, at broker: Broker = .shared
  ) throws {
    _ = try ask("declare", ["queue": queue, "durable": durable, "arguments": arguments], at: broker)
  }

  /// Declares queues, and publishes these tasks to each of them.
  public static func fill(_ queues: [String], with tasks: [String], at broker: Broker) throws {
    _ = try ask("fill", ["queues": queues, "tasks": tasks], at: broker)
  }

  /// Deletes a queue and returns the number of ready tasks that it had.
  @discardableResult
  public static func delete(_ queue: String, at broker: Broker = .shared) throws -> Int? {
    try ask("delete", ["queue": queue], at: broker) as? Int
  }

  /// Moves a task with all its properties, as a shovel and the management plugin do.
  public static func move(from source: String, to target: String, at broker: Broker = .shared) throws {
    _ = try ask("move", ["source": source, "target": target], at: broker)
  }

  /// Gets `count` tasks without acking them and disconnects after `seconds`, so that the broker requeues them.
  public static func borrow(
    _ count: Int, from queue: String, for seconds: Double, at broker: Broker = .shared
  ) throws {
    _ = try ask("borrow", ["queue": queue, "count": count, "seconds": seconds], at: broker)
  }

  /// The Python program `peer`, which performs actions with pika until the test run ends, and the path of its socket.
  nonisolated(unsafe) private static let server = Result {
    let path = "\(TestEnvironment.value("WORKQ_TEST_BROKERS"))/peer"
    let server = try Program("\(TestEnvironment.repository)/Tests/TestSupport/peer", [path]).start()
    try server.waitForOutput("ready")
    return (server, path)
  }

  /// Has the `peer` program perform one action on a new connection, and returns the result.
  static func ask(_ action: String, _ arguments: [String: Any], at broker: Broker) throws -> Any? {
    let request = arguments.merging(["action": action, "url": broker.url]) { $1 }
    let socket = try connect(to: server.get().1)
    try socket.write(contentsOf: JSONSerialization.data(withJSONObject: request) + Data("\n".utf8))
    let answer = try JSONSerialization.jsonObject(with: socket.readToEnd() ?? Data()) as? [String: Any]
    if let error = answer?["error"] {
      throw Program.Failed(message: "pika, \(action) \(arguments): \(error)")
    }
    return answer?["result"]
  }

  private static func connect(to path: String) throws -> FileHandle {
    let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    let file = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
    let result = withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        Glibc.connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
      }
    }
    try Spawn.check(result == 0 ? 0 : errno, "connect to \(path)")
    return file
  }

  /// Starts a client that declares an exclusive queue and keeps it until the client exits, after at most 60 s.
  public static func holder(ofExclusive queue: String) throws -> RunningProgram {
    let script = """
      import os, sys, time, pika
      connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
      connection.channel().queue_declare(sys.argv[1], exclusive=True)
      print("ready", flush=True)
      connection.process_data_events(time_limit=60)
      """
    return try Program("/usr/bin/python3", ["-c", script, queue]).start()
  }

  /// Declares a queue with `x-expires`, and keeps it in use until `body` has returned.
  ///
  /// On a busy machine, the queue could otherwise expire before the test's programs have started. The client that uses
  /// the queue has a prefetch of 1 and holds a task of its own, so it takes no task of the test.
  public static func keepInUse<Result>(
    _ queue: String, type: String, expiresAfter seconds: Int, while body: () throws -> Result
  ) throws -> Result {
    let script = """
      import os, signal, sys, pika
      queue, queue_type, seconds = sys.argv[1:]
      signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
      connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
      channel = connection.channel()
      channel.basic_qos(prefetch_count=1)
      arguments = {"x-queue-type": queue_type, "x-expires": int(seconds) * 1000}
      channel.queue_declare(queue, durable=True, arguments=arguments)
      channel.basic_publish("", queue, b"held")
      delivery, _, _ = next(channel.consume(queue))
      print("ready", flush=True)
      signal.sigwait([signal.SIGTERM])
      channel.cancel()
      channel.basic_ack(delivery.delivery_tag)
      connection.close()
      """
    let client = try Program("/usr/bin/python3", ["-c", script, queue, type, "\(seconds)"]).start()
    try client.waitForOutput("ready")
    let result = try body()
    client.signal(SIGTERM)
    let end = try client.end()
    guard end.status == 0 else { throw Program.Failed(message: "the client has failed: \(end.error)") }
    return result
  }

  /// Starts a client that is the exclusive consumer of a queue until the client is killed.
  public static func exclusiveConsumer(of queue: String, at broker: Broker = .shared) throws -> RunningProgram
  {
    let script = """
      import os, sys, pika
      channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
      channel.basic_consume(sys.argv[1], lambda *_: None, exclusive=True)
      print("ready", flush=True)
      channel.start_consuming()
      """
    let consumer = try Program("/usr/bin/python3", ["-c", script, queue]).at(broker).start()
    try consumer.waitForOutput("ready")
    return consumer
  }
}

/// Returns the ready count of a queue.
///
/// - Throws: An error if the queue does not exist or the passive declare fails.
public func waiting(in queue: String, at broker: Broker = .shared) throws -> Int {
  guard let status = try QueueProbe.status(of: queue, at: broker) else {
    throw Program.Failed(message: "there is no queue '\(queue)'")
  }
  return Int(status.readyCount)
}

/// Expects a queue to have this ready count within 20 s.
///
/// The count is polled, because the broker may respond to a passive declare before it has counted tasks that were
/// requeued earlier, even by a program that has already exited.
public func expectWaiting(
  in queue: String, at broker: Broker = .shared, equals expected: Int,
  _ comment: @autoclosure () -> Comment? = nil,
  sourceLocation: SourceLocation = #_sourceLocation
) throws {
  _ = try? waitUntil("the tasks are counted", within: 20) { try waiting(in: queue, at: broker) == expected }
  try expect(waiting(in: queue, at: broker), equals: expected, comment(), sourceLocation: sourceLocation)
}

/// Returns the consumer count of a queue, or 0 if the queue does not exist.
public func consumers(of queue: String, at broker: Broker = .shared) throws -> Int {
  try Int(QueueProbe.status(of: queue, at: broker)?.consumerCount ?? 0)
}

/// Whether the queue exists.
public func exists(_ queue: String, at broker: Broker = .shared) throws -> Bool {
  try QueueProbe.status(of: queue, at: broker) != nil
}

/// Sends passive `queue.declare` requests from the test process, over connections that stay open.
///
/// Tests poll conditions many times a second, so starting a program for each poll would overload the machine.
private enum QueueProbe {
  private static let lock = NSLock()
  /// The open connections by broker URL; guarded by `lock`.
  nonisolated(unsafe) private static var connections: [String: Open] = [:]

  private final class Open {
    private var connection: Connection

    init(_ url: String) throws {
      var options = Connection.Options()
      options.name = "workq tests"
      options.heartbeat = .zero
      connection = try Connection.open(to: Address(url: url), options: options)
    }

    func status(of queue: String) throws -> Queue.Status? { try connection.status(ofQueue: queue) }
  }

  static func status(of queue: String, at broker: Broker) throws -> Queue.Status? {
    try lock.withLock {
      if let open = connections[broker.url] {
        do {
          return try open.status(of: queue)
        } catch {
          // The broker may have been stopped since the last request, so try again on a new connection.
          connections[broker.url] = nil
        }
      }
      let open = try Open(broker.url)
      connections[broker.url] = open
      return try open.status(of: queue)
    }
  }
}

/// A message as another client receives it.
public struct SeenMessage {
  public let body: String
  public let properties: [String: Any]
  public var headers: [String: Any] { properties["headers"] as? [String: Any] ?? [:] }

  /// Gets the first message of a queue with automatic ack; nil when the queue is empty.
  public static func take(from queue: String, at broker: Broker = .shared) throws -> SeenMessage? {
    guard let properties = try Peer.ask("get", ["queue": queue], at: broker) as? [String: Any] else {
      return nil
    }
    return SeenMessage(body: properties["body"] as? String ?? "", properties: properties)
  }

  /// Publishes a message with properties given as JSON.
  public static func put(_ body: String, _ properties: String, to queue: String) throws {
    _ = try Peer.ask("put", ["queue": queue, "body": body, "properties": properties], at: .shared)
  }
}

/// Publishes the tasks with `workq publish --lines`.
public func publish(_ tasks: [String], to queue: String, at broker: Broker = .shared) throws {
  let input = Array((tasks.joined(separator: "\n") + "\n").utf8)
  try Program.workq("publish", "--lines", "-q", queue).at(broker).succeed(input: input)
}

/// Returns a program that runs `workq work` with a shell script as its command.
public func worker(_ queue: String, _ options: [String] = [], script: String) -> Program {
  Program.workq(["work", "-q", queue] + options + ["--", "sh", "-c", script])
}

extension RunningProgram {
  /// Waits until a `--verbose` worker reports that it has started the task with this number.
  public func waitForStart(of task: Int) throws {
    try waitUntil("task \(task) starts (so far: \(output)\(error))", within: 120) { hasStarted(task) }
  }

  /// Waits until the state that a worker prints on SIGUSR1 contains `text`.
  public func waitForState(_ text: String) throws {
    try waitUntil("the state has '\(text)' (so far: \(error))") {
      signal(SIGUSR1)
      return error.split(separator: "\n").contains { $0.contains(", consuming '") && $0.contains(text) }
    }
  }

  public func hasStarted(_ task: Int) -> Bool {
    error.split(separator: "\n").contains { $0.hasPrefix("workq: [\(task)] ") && $0.contains(": started") }
  }
}

/// Whether a process is running; false for a zombie.
public func isAlive(_ pid: String) -> Bool {
  let status = try? String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)
  return status.map { !$0.contains("State:\tZ") } ?? false
}
