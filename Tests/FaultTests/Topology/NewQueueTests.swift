import Foundation
import TestSupport
import Testing

/// RabbitMQ writes the definition of a new queue up to two seconds late, and confirms tasks in the queue meanwhile.
///
/// Without a flush, a kill just after the creation loses a quorum queue every time, and a classic queue now and then.
@Suite(.live, .long) struct NewQueueTests {
  private let queue = freshQueue("new")

  /// A way to create a queue, as a shell line that leaves two confirmed tasks in it.
  ///
  /// `$0` is workq, and `$1` the work queue.
  enum Creator: String, CaseIterable {
    case publish = #"seq 2 | "$0" publish -l -q "$1""#
    case publishWithDelay = #"seq 2 | "$0" publish -l -q "$1" --delay 1h"#
    case declare = #""$0" declare "$1" --type quorum && seq 2 | "$0" publish -l -q "$1""#
    case work = #""$0" work "$1" --idle-timeout 1s -- true && seq 2 | "$0" publish -l -q "$1""#
    case park = #""$0" work "$1" --count 2 --on-failure park -- false; [ $? = 1 ]"#
    case scheduleRetry = #""$0" work "$1" --count 2 --retry-delay 1h -- false"#
    case then = #""$0" work "$1" --count 2 --then "$1.next" -- cat"#
    case retry = #""$0" retry "$1""#

    /// The queue that must have two tasks before the line runs.
    func source(for queue: String) -> String? {
      switch self {
      case .publish, .publishWithDelay, .declare, .work: nil
      case .park, .scheduleRetry, .then: queue
      case .retry: "\(queue).failed"
      }
    }

    func newQueue(for queue: String) -> String {
      switch self {
      case .publish, .declare, .work, .retry: queue
      case .publishWithDelay: delayQueue(of: queue, by: .seconds(3600))
      case .park: "\(queue).failed"
      case .scheduleRetry: retryQueue(of: queue, after: .seconds(3600))
      case .then: "\(queue).next"
      }
    }
  }

  /// Runs the creator's line.
  ///
  /// All work queues that the line creates are quorum queues.
  private func create(by creator: Creator, _ queue: String, at broker: Broker) throws {
    var line = shell(creator.rawValue, queue, at: broker)
    line.environment["WORKQ_QUEUE_TYPE"] = "quorum"
    try line.succeed()
  }

  /// Each creator gets a kill of its own, because the flush of one would also protect the queues of the others.
  @Test(.everyVersion, .serialized, arguments: [Creator.publish, .park])
  func `a new queue survives a killed broker with its confirmed tasks`(creator: Creator) throws {
    let broker = try DisposableBroker.get()
    if let source = creator.source(for: queue) { try publish(["1", "2"], to: source, at: broker) }
    try create(by: creator, queue, at: broker)
    try broker.kill()
    try broker.restart()
    let newQueue = creator.newQueue(for: queue)
    try expectWaiting(in: newQueue, at: broker, equals: 2)
    // Up to RabbitMQ 4.0, a queue whose definition was lost never has a leader again.
    try publish(["3"], to: newQueue, at: broker)
  }

  @Test(.everyVersion, arguments: Creator.allCases)
  func `every creator of a queue flushes its definition`(creator: Creator) throws {
    if let source = creator.source(for: queue) { try publish(["1", "2"], to: source) }
    // The flush is visible because the broker logs the name of each quorum queue. Only a user with these restricted
    // permissions gets flush queues that are named after the work queue.
    try Broker.shared.forUser(configure: "^\(queue)") { try create(by: creator, queue, at: $0) }
    try expectWaiting(in: creator.newQueue(for: queue), equals: 2)
    let workQueue = creator == .then ? creator.newQueue(for: queue) : queue
    try waitUntil("the flush is in the broker's log") {
      try !Broker.shared.logLines(with: "\(workQueue).retry.0").isEmpty
    }
  }

  @Test func `a publish to an existing queue uses one connection`() throws {
    try publish(["first"], to: queue)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    try publish(["second"], to: queue, at: Broker.shared.with(url: proxy.url(of: .shared)))
    #expect(proxy.connections == 1)
  }

  @Test(.everyVersion) func `publishers that create queues at the same time all succeed in silence`() throws {
    let script = #"seq 24 | xargs -P 12 -I % "$0" publish --quiet -q "$1-%" task"#
    let result = try shell(script, queue).run()
    #expect(result.status == 0)
    #expect(result.error == "")
    for number in 1...24 { try expect(waiting(in: "\(queue)-\(number)"), equals: 1) }
  }

  @Test func `without permission for a flush, publish waits until the broker has written the queue`() throws {
    let broker = try DisposableBroker.get()
    try broker.forUser(configure: "^\(queue)$") { limited in
      try create(by: .publish, queue, at: limited)
      try broker.kill()
      try broker.restart()
    }
    try expectWaiting(in: queue, at: broker, equals: 2)
  }

  @Test func `a worker is not idle while it waits for its new queue`() throws {
    let result = try Broker.shared.forUser(configure: "^\(queue)$") { limited in
      let worker = try worker(queue, ["--idle-timeout", "2s"], script: "cat").at(limited).start()
      try waitUntil("the queue exists") { try exists(queue) }
      try publish(["task"], to: queue)
      return try worker.end()
    }
    #expect(result.output == "task", "\(result.error)")
  }

  @Test func `a flush without a reply holds up only the tasks for the new queue, and fails none`() throws {
    let existing = try emptyQueue()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    proxy.freeze(2, after: 0, .frame)
    let input = try NamedPipe()
    let publisher = try Program.workq("publish", "--jsonl", "--file", input.path)
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try input.write(#"{"queue":"\#(queue)","body":"new"}"# + "\n")
    try waitUntil("the flush has connected") { proxy.hasFrozen }
    try input.write(#"{"queue":"\#(existing)","body":"old"}"# + "\n")
    try waitUntil("the existing queue has its task") { try waiting(in: existing) == 1 }
    try expect(waiting(in: queue), equals: 0)
    try input.close()
    try expect(publisher.end().status, equals: 0)
    try expect(waiting(in: queue), equals: 1)
  }
}
