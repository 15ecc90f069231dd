import Foundation

/// A task as the independent client pika consumed it.
public struct Drained {
  public let bytes: [UInt8]
  /// The message properties, under pika's names: "content_type", "headers", and so on.
  public let properties: [String: Any]

  public var text: String { String(decoding: bytes, as: UTF8.self) }
  public var id: String? { properties["message_id"] as? String }
}

/// Removes all ready tasks from a queue, and returns them in order.
///
/// With `usesGet`, the first task is taken by `basic.get`, which waits for earlier publishes and requeues.
/// A quorum queue of RabbitMQ 3.10 then sets `x-delivery-count`, even at the first delivery.
public func drain(_ queue: String, at broker: Broker = .shared, usesGet: Bool = true) throws -> [Drained] {
  let request: [String: Any] = ["queue": queue, "uses_get": usesGet]
  let tasks = try Peer.ask("drain", request, at: broker) as? [[String: Any]] ?? []
  return tasks.map { task in
    let body = Data(base64Encoded: task["body"] as? String ?? "") ?? Data()
    return Drained(bytes: Array(body), properties: task["properties"] as? [String: Any] ?? [:])
  }
}

/// Returns a program that runs a shell script, for tests that need redirections or pipes.
///
/// In the script, `$0` is the `workq` binary, `$1` is the queue, and `more` begins at `$2`.
public func shell(_ script: String, _ queue: String, _ more: String..., at broker: Broker = .shared)
  -> Program
{
  var program = Program.workq([]).at(broker)
  program.path = "/bin/sh"
  program.arguments = ["-c", script, TestEnvironment.binary, queue] + more
  return program
}

/// A named pipe to which the test writes.
public final class NamedPipe {
  public let path: String
  private let file: FileHandle

  public init() throws {
    path = FileManager.default.temporaryDirectory.appending(path: "workq-pipe-\(UUID().uuidString)").path
    guard mkfifo(path, 0o600) == 0 else { throw POSIXError(.EIO) }
    // The pipe is opened for reading and writing, because open(2) would otherwise wait for a reader.
    file = FileHandle(fileDescriptor: open(path, O_RDWR | O_CLOEXEC), closeOnDealloc: true)
  }

  deinit {
    try? FileManager.default.removeItem(atPath: path)
  }

  /// The number of bytes in the pipe that have not been read; -1 if ioctl(2) fails.
  public var unread: Int {
    var count: Int32 = 0
    return ioctl(file.fileDescriptor, UInt(FIONREAD), &count) == 0 ? Int(count) : -1
  }

  public func write(_ text: String) throws { try file.write(contentsOf: Data(text.utf8)) }
  public func close() throws { try file.close() }
}
