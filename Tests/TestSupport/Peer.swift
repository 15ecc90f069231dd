import Foundation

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
  public static func holder(ofExclusive queue: String, at broker: Broker = .shared) throws -> RunningProgram {
    let script = """
      import os, sys, time, pika
      connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
      connection.channel().queue_declare(sys.argv[1], exclusive=True)
      print("ready", flush=True)
      connection.process_data_events(time_limit=60)
      """
    return try Program("/usr/bin/python3", ["-c", script, queue]).at(broker).start()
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
