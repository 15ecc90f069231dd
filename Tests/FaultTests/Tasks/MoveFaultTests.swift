import Foundation
import TestSupport
import Testing

/// Tests a move that a signal interrupts, or that a slow disk holds up; `NetworkFaultTests` covers lost connections.
@Suite(.live) struct MoveFaultTests {
  private func fill(_ queue: String, _ count: Int, at broker: Broker = .shared) throws {
    try publish((0..<count).map(String.init), to: queue, at: broker)
    try waitUntil("the tasks are waiting") { try waiting(in: queue, at: broker) == count }
  }

  /// One signal is enough here, because `PeekTests` sends each signal to `peek`, which browses a queue in the same way.
  ///
  /// `MoveTests` covers moves that are killed.
  @Test func `one signal stops the move without a lost or duplicate task`() throws {
    let source = freshQueue()
    let target = freshQueue()
    let count = 2000
    try expect(Program.workq("declare", source, target).run().status, equals: 0)
    try fill(source, count)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    // At this rate, moving all tasks takes several seconds.
    proxy.set(.limited(60_000))
    let move = try Program.workq("move", source, target).at(Broker.shared.with(url: proxy.url(of: .shared)))
      .start()
    try waitUntil("the move has started") { try waiting(in: target) > 0 }
    move.signal(SIGTERM)
    try move.waitForError("workq: stopping")
    proxy.set(.normal)
    let end = try move.end()
    #expect(end.status == 128 + SIGTERM)
    try waitUntil("all tasks are in the source or the target") {
      try waiting(in: source) + waiting(in: target) >= count
    }
    let left = try drain(source).map(\.text)
    let moved = try drain(target).map(\.text)
    #expect(left.count + moved.count == count, "none is there twice")
    #expect(Set(left).union(moved).count == count)
    #expect(!left.isEmpty)
    #expect(left == left.sorted { Int($0) ?? 0 < Int($1) ?? 0 })
    #expect(end.error.contains("stopped: moved \(moved.count), the others"), "\(end.error)")
  }

  /// The recipes that delete a queue after a move first check that the queue has no consumer.
  @Test(.everyVersion, arguments: ["quorum", "classic"])
  func `a finished move is not counted as a consumer, even on a slow disk`(type: String) throws {
    let broker = try DisposableBroker.get()
    let source = freshQueue()
    let target = freshQueue()
    try Program.workq("declare", source, target, "--type", type).at(broker).succeed()
    try fill(source, 3, at: broker)
    // The log of the quorum queues is written only ten times a second, until this process gets a message.
    try broker.evaluate(
      """
      register(slow_disk, spawn(fun Stall() -> sys:suspend(ra_log_wal),
        receive stop -> sys:resume(ra_log_wal) after 100 -> sys:resume(ra_log_wal), Stall() end end))
      """)
    let script = #""$0" move "$1" "$2" && "$0" declare --check "$1""#
    let result = try shell(script, source, target, at: broker).run()
    try broker.evaluate("slow_disk ! stop")
    #expect(result.outputLines.last == "\(source): 0 waiting, 0 consumers", "\(result.error)")
  }

  /// Up to RabbitMQ 4.2, the move receives no task before the alarm ends.
  @Test(.everyVersion) func `reports a memory alarm and loses no task when signals stop the move`() throws {
    let broker = try DisposableBroker.get()
    let source = freshQueue()
    let target = freshQueue()
    try expect(Program.workq("declare", source, target).at(broker).run().status, equals: 0)
    try fill(source, 100, at: broker)
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    let move = try Program.workq("move", source, target).at(broker).start()
    try move.waitForError("the broker blocks publishers (memory alarm); waiting up to 30 s")
    move.signal(SIGTERM)
    if try broker.version >= RabbitMQVersion(4, 3) {
      try move.waitForError("press Ctrl-C again to stop now")
      move.signal(SIGTERM)
    }
    let end = try move.end()
    #expect(end.status == 128 + SIGTERM, "\(end.error)")
    if try broker.version >= RabbitMQVersion(4, 3) {
      // The number of unconfirmed tasks at the first signal depends on the broker and the machine.
      let more = try #require(
        end.error.firstMatch(of: /stopped now: moved 0; up to (\d+) tasks? may/), "\(end.error)")
      #expect((1...100).contains(Int(more.1) ?? 0), "\(end.error)")
    } else {
      #expect(end.error.containsWhole("stopped: moved 0"), "\(end.error)")
    }
    try broker.clear(.memory)
    try waitUntil("all tasks are in the source") { try waiting(in: source, at: broker) == 100 }
    try expect(Set(drain(source, at: broker).map(\.text)).count, equals: 100)
  }
}
