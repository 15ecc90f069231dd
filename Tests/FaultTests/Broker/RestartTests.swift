import Foundation
import TestSupport
import Testing

/// A broker that is restarted, blocks publishers or closes channels while a command runs.
@Suite(.live) struct RestartTests {
  /// At startup, the broker counts a killed worker's unacked task towards the length limit, and so drops the oldest
  /// task of a full classic queue.
  @Test(.long, .everyVersion)
  func `workers reconnect after a broker restart, and persistent tasks survive, also those of a full queue`()
    throws
  {
    let broker = try DisposableBroker.get()
    let queue = try classicQueue(at: broker)
    let busy = freshQueue()
    let full = freshQueue("full")
    let limit = ["--max-length", "3", "--overflow", "reject-publish", "--dead-letter"]
    try Program.workq(["declare", full, "--type", "classic"] + limit).at(broker).succeed()
    try publish(["1.", "2.", "3."], to: full, at: broker)
    let killed = try Program.workq("work", "--fake", "--dot", "1h", "-q", full).at(broker).start()
    try killed.waitForOutput("Received")
    try publish(["4."], to: full, at: broker)
    for arguments in [["persistent", "--persistent"], ["transient", "--transient"]] {
      let publish = Program.workq(["publish", "-q", queue] + arguments)
      try expect(publish.at(broker).run().status, equals: 0)
    }
    try expect(Program.workq("publish", "-q", busy, "long..........").at(broker).run().status, equals: 0)
    let worker = try Program.workq("work", "-q", busy, "--dot", "300ms").at(broker).start()
    try worker.waitForOutput("Received")
    try broker.stop()
    killed.signal(SIGKILL)
    try worker.wait(for: .connectionLost)
    try worker.waitForOutput("Done")
    try worker.waitForError("connection lost before the task was acknowledged")
    try worker.wait(for: .retrying)
    try broker.restart()
    try worker.wait(for: .reconnected)
    // The message must not be repeated, because an outage of days would otherwise fill the log.
    #expect(worker.error.ranges(of: "Connection refused; trying again in").count <= 1, "\(worker.error)")
    try expectWaiting(in: queue, at: broker, equals: 1)
    try expect(Peer.amqp("get", "-q", queue, at: broker).run().output, equals: "persistent")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
    #expect(worker.output.ranges(of: "Done").count == 1, "its run counts")
    try expectEmpty(busy, at: broker)
    try waitUntil("four tasks are in the full queue and its queue of dead letters") {
      try waiting(in: full, at: broker) == 3 && waiting(in: "\(full).failed", at: broker) == 1
    }
  }

  @Test(
    .long, .everyVersion,
    .enabled(
      if: try Broker.shared.version < RabbitMQVersion(4, 3), "RabbitMQ 4.3 has no timeout in classic queues"))
  func `explains consumer_timeout and warns when the next task approaches it`() throws {
    let broker = try DisposableBroker.get()
    try broker.setConsumerTimeout(milliseconds: 6000, checkedEvery: 1000)
    defer { try? broker.setConsumerTimeout() }
    let queue = freshQueue()
    try publish(["long", "last"], to: queue, at: broker)
    let script = """
      read x
      if [ $x = long ] && [ $WORKQ_REDELIVERED = 0 ]; then sleep 9; else sleep 5.5; fi
      echo $x
      """
    let worker = try worker(queue, ["--drain", "--obey-consumer-timeout"], script: script).at(broker).start()
    try worker.waitForError("not acknowledged within the broker's consumer_timeout of 6 s")
    #expect(worker.error.contains("raise consumer_timeout in rabbitmq.conf"))
    try worker.waitForError("takes long: if the broker's consumer_timeout")
    #expect(worker.error.containsWhole("1 task is still running"))
    let result = try worker.end()
    #expect(result.outputLines == ["long", "last"], "each ran once")
    #expect(result.error.contains(": 2 done;"), "\(result.error)")
  }

  /// The simulation has the stories `consumer-timeout-*` at the real timeout of 30 minutes.
  @Test(
    .long, .everyVersion,
    .enabled(
      if: try Broker.shared.version < RabbitMQVersion(4, 3), "RabbitMQ 4.3 has no timeout in classic queues"),
    arguments: [true, false])
  func `a task without an id that outlasts consumer_timeout on two workers ends`(hasMarker: Bool) throws {
    let broker = try DisposableBroker.get()
    try broker.setConsumerTimeout(milliseconds: 3000, checkedEvery: 200)
    defer { try? broker.setConsumerTimeout() }
    let queue = freshQueue()
    try Program.workq("declare", queue).at(broker).succeed()
    // Without a crash marker, a copy can reach the first worker during its run, which only --verbose reports.
    let work = worker(queue, ["--verbose", "--obey-consumer-timeout"], script: "sleep 4").at(broker)
    let workers = try (1...2).map { _ in
      try (hasMarker ? work : work.withoutCrashMarker()).start()
    }
    for worker in workers { try worker.wait(for: .consuming) }
    try Peer.amqp("publish", "--routing-key", queue, "--body", "video", at: broker).succeed()
    try waitUntil("a result counts (so far: \(workers.map(\.error)))") {
      workers.contains { $0.error.contains("its result is kept") }
    }
    for worker in workers { worker.signal(SIGTERM) }
    for worker in workers { _ = try worker.end() }
    try expectEmpty(queue, at: broker)
  }

  @Test func `status --watch reports a lost connection and reconnects to the broker`() throws {
    let proxy = try FaultProxy(to: .shared)
    let queue = try emptyQueue()
    defer { proxy.stop() }
    let terminal = try Tmux(columns: 200, rows: 12, at: Broker.shared.with(url: proxy.url(of: .shared)))
    try terminal.type("$WORKQ status \(queue) --watch 300ms")
    try terminal.waitFor("the queue") { $0.contains("WAITING") }
    proxy.refuse(true)
    proxy.cut()
    try terminal.waitFor("the connection error and the last values") {
      $0.contains("connection lost: ") && $0.contains("reconnecting in") && $0.contains(queue)
    }
    proxy.refuse(false)
    try terminal.waitFor("new values") {
      $0.contains("WAITING") && !$0.contains("connection lost")
    }
    try terminal.press("C-c")
    try terminal.waitForPrompt()
    try terminal.type("echo \"code $?\"")
    try terminal.waitFor("the exit code") { $0.contains("\ncode 0\n") }
  }

  /// During an alarm, the broker accepts only one message on each connection.
  @Test func `pause holds the workers of two queues during an alarm`() throws {
    let broker = try DisposableBroker.get()
    let queues = [freshQueue(), freshQueue()]
    let workers = try queues.map { queue in
      let worker = try worker(queue, [], script: "cat").at(broker).start()
      try worker.wait(for: .consuming)
      return worker
    }
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    let pause = try Program.workq(["pause"] + queues + ["--", "echo", "upgraded"]).at(broker).run()
    try broker.clear(.memory)
    #expect(pause.status == 0, "\(pause.error)")
    #expect(pause.error.containsWhole("2 workers are paused"), "\(pause.error)")
    // The broker may drop the blocked request to resume with its connection. The workers then resume by themselves.
    for (worker, queue) in zip(workers, queues) {
      try publish(["next"], to: queue, at: broker)
      try worker.waitForOutput("next")
      worker.signal(SIGTERM)
      try expect(worker.end().status, equals: 0)
    }
  }
}
