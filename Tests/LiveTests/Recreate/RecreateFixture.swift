import TestSupport
import Testing

/// A queue for a test of `declare --recreate`, which has numbered tasks and is classic at first, unless a test says otherwise.
struct RecreateFixture {
  let queue = freshQueue()
  let tasks: [String]
  var temporary: String { "\(queue).converting" }

  /// Options for a quorum queue that differs from the one that `recreate(_:)` asks for.
  static let quorumOptions = [
    "--type", "quorum", "--delivery-limit", "1000000000", "--overflow", "reject-publish",
  ]
  /// The options of an old queue of each type.
  static let oldQueues = [[], quorumOptions]

  /// A `--type` in `options` wins.
  init(taskCount: Int = 20, options: [String] = []) throws {
    tasks = (0..<taskCount).map { String($0 + 1) }
    try Program.workq(["declare", queue, "--type", "classic"] + options).succeed()
    if taskCount > 0 { try publish(tasks, to: queue) }
  }

  /// Returns the command that makes the queue a quorum queue; a later `--type` in `options` wins.
  func recreate(_ options: [String] = []) -> Program {
    Program.workq(["declare", queue, "--type", "quorum", "--recreate", "--force"] + options)
  }

  /// Runs a script that stops at its first error, in which `$q` is the queue.
  @discardableResult
  func sh(_ script: String) throws -> Program.Result {
    try shell(#"set -e; q=$1; PATH=${0%/*}:$PATH; "# + script, queue).succeed()
  }

  /// Expects that the queue has this type and all tasks in their order, and that no temporary queue is left.
  func expectIntact(as type: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
    let types = try Broker.shared.queueTypes()
    #expect(types[queue] == type, sourceLocation: sourceLocation)
    #expect(types[temporary] == nil, sourceLocation: sourceLocation)
    #expect(types["\(queue).once.recreate.probe"] == nil, sourceLocation: sourceLocation)
    try expect(drain(queue).map(\.text), equals: tasks, sourceLocation: sourceLocation)
  }
}
