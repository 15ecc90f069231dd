import Foundation
import TestSupport
import Testing

/// Retrying, parking and dropping of failed tasks.
@Suite(.live) struct WorkRetryTests {
  @Test func `a requeued task of a full queue lets others run, and is parked after its last attempt`() throws
  {
    let queue = freshQueue()
    try Peer.declare(queue, #"{"x-queue-type":"classic","x-max-length":1,"x-overflow":"reject-publish"}"#)
    try publish(["bad"], to: queue)
    let script =
      "read x; [ $x = good ] || { '\(TestEnvironment.binary)' publish -q '\(queue)' good 2>/dev/null; exit 1; }"
    let options = [
      "--drain", "--wait-for-retries", "--pass-url", "--on-failure", "requeue", "--max-attempts", "2",
      "--retry-delay", "100ms",
    ]
    let result = try worker(queue, options, script: script).run()
    #expect(result.error.containsWhole("1 parked"), "\(result.error)")
    try expect(SeenMessage.take(from: "\(queue).failed")?.body, equals: "bad")
  }

  @Test(.everyVersion) func `retries a failed task with doubling delays, then parks it`() throws {
    let queue = freshQueue()
    try Peer.declare(queue, "{}")
    let properties = """
      {"message_id":"id", "priority":2, "delivery_mode":2, "user_id":"guest", "expiration":"600000",
       "headers":{"mine":"kept"}}
      """
    try SeenMessage.put("the task", properties, to: queue)
    let options = ["--retry-delay", "300ms", "--max-attempts", "3", "--output", "grouped", "--drain"]
    let result = try worker(
      queue, options + ["--idle-timeout", "10s"], script: "echo \"attempt $WORKQ_ATTEMPT\" >&2; exit 3"
    ).run()
    #expect(result.status == 1)
    #expect(result.error.contains("[1] the task: attempt 1 of 3 failed: exit status 3, after "))
    #expect(result.error.contains("retry in 0.3 s"))
    #expect(result.error.contains("retry in 0.6 s"))
    #expect(result.error.contains("parked in '\(queue).failed'"))
    let end = "1 task failed: exit status 3; 1 parked in '\(queue).failed'"
    #expect(result.error.hasSuffix("workq: \(end)\n"), "\(result.error)")
    let parked = try #require(try SeenMessage.take(from: "\(queue).failed"))
    #expect(parked.body == "the task")
    #expect(parked.properties["message_id"] as? String == "id")
    #expect(parked.properties["priority"] as? Int == 2)
    #expect(parked.properties["delivery_mode"] as? Int == 2)
    #expect(parked.properties["user_id"] == nil)
    #expect(parked.properties["expiration"] == nil)
    let headers = parked.headers
    #expect(headers["mine"] as? String == "kept")
    #expect(headers["x-death"] == nil)
    #expect(headers["x-workq-attempts"] as? Int == 3)
    #expect(headers["x-workq-exit-status"] as? Int == 3)
    #expect(headers["x-workq-reason"] as? String == "exit status 3")
    #expect(headers["x-workq-stderr"] as? String == "attempt 3\n")
    #expect(headers["x-workq-queue"] as? String == queue)
    #expect(headers["x-workq-host"] is String)
    let first = headers["x-workq-first-failure"] as? Int
    let last = headers["x-workq-last-failure"] as? Int
    #expect(try #require(first) <= #require(last))
    let retries = [300, 600].map { retryQueue(of: queue, after: .milliseconds($0)) }
    for empty in [queue] + retries { try expectEmpty(empty) }
  }

  @Test func `maps exit statuses and signals to actions`() throws {
    let options = [
      "--shell", "--retry-delay", "1h", "--on-failure", "drop", "--on-exit", "42=ack", "--on-exit",
      "43=requeue", "--count",
    ]
    let fine = freshQueue()
    let bad = freshQueue()
    // The requeued task comes last, so that `--count` stops the worker before that task runs again.
    try publish(["exit 0", "exit 42", "exit 75", "exit 111", "exit 43"], to: fine)
    let returned = try Program.workq(["work", "-q", fine] + options + ["5"]).run()
    #expect(returned.status == 0)
    #expect(returned.error.contains(": 2 done, 2 scheduled for retry, 1 requeued; "), "\(returned.error)")
    try expectWaiting(in: fine, equals: 1)
    try expectWaiting(in: retryQueue(of: fine, after: .seconds(3600)), equals: 2)
    try publish(["exit 65", "exit 100", "exit 1", "kill -9 $$"], to: bad)
    let failed = try Program.workq(["work", "-q", bad] + options + ["4"]).run()
    #expect(failed.status == 1)
    #expect(failed.error.contains(": 0 done, 2 parked, 2 dropped; "), "\(failed.error)")
    try expectWaiting(in: "\(bad).failed", equals: 2)
  }

  @Test func `records the signal that killed the command in the queue given by --failed-queue`() throws {
    let queue = freshQueue()
    try publish(["task"], to: queue)
    let options = ["--count", "1", "--on-failure", "park", "--failed-queue", "\(queue).bad"]
    try expect(worker(queue, options, script: "kill -SEGV $$").run().status, equals: 1)
    let parked = try #require(try SeenMessage.take(from: "\(queue).bad"))
    #expect(parked.headers["x-workq-signal"] as? Int == 11)
    #expect(parked.headers["x-workq-exit-status"] == nil)
  }

  @Test func `keeps the task and backs off when the failed queue is full and has no retry queue`() throws {
    let queue = freshQueue()
    try Peer.declare("\(queue).failed", #"{"x-max-length":0,"x-overflow":"reject-publish"}"#)
    // This plain queue has the name of the retry queue in which the tasks would wait for room.
    try Peer.declare(retryQueue(of: queue, after: .seconds(10)), "{}")
    try publish(["bad", "bad", "bad", "good"], to: queue)
    let script = "read t; [ $t != bad ] && echo $t"
    let worker = try worker(queue, ["--on-failure", "park"], script: script).start()
    try worker.waitForError("cannot retry or park 1 task: the worker could not publish")
    try worker.wait(for: .retrying)
    // The tasks that cannot be parked stop counting against the prefetch, so the good task runs.
    try worker.waitForOutput("good\n")
    #expect(worker.error.ranges(of: "cannot retry").count == 1)
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.containsWhole("3 requeued"), "\(result.error)")
    try expectWaiting(in: queue, equals: 3)
  }

  @Test func `a task whose copy waits delays no copies for other queues`() throws {
    let queue = freshQueue()
    try Peer.declare("\(queue).failed", #"{"x-max-length":0,"x-overflow":"reject-publish"}"#)
    // This plain queue has the name of the retry queue in which the tasks would wait for room.
    try Peer.declare(retryQueue(of: queue, after: .seconds(10)), "{}")
    try publish(["park", "retry"], to: queue)
    let script = "read t; [ $t = retry ] || exit 65; echo 1 retry-in=1h >&3"
    let worker = try worker(queue, script: script).start()
    try worker.waitForError("cannot retry or park 1 task")
    try waitUntil("the other task waits for its retry") {
      (try? waiting(in: retryQueue(of: queue, after: .seconds(3600)))) == 1
    }
    try Peer.delete("\(queue).failed")
    try worker.waitForError("workq: failed tasks can be retried and parked again\n")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test func `goes on without the right to create its retry queue`() throws {
    let queue = freshQueue()
    let user = "user-\(UUID().uuidString.prefix(8))"
    try publish(["bad", "good"], to: queue)
    try Broker.shared.addUser(user, password: "secret", configure: "^\(queue)$")
    defer { try? Broker.shared.deleteUser(user) }
    let url = Broker.shared.url.replacing("guest:guest@", with: "\(user):secret@")
    let worker = try worker(queue, script: "read t; [ $t != bad ] && echo $t")
      .at(Broker.shared.with(url: url)).start()
    try worker.waitForError("ACCESS_REFUSED")
    try worker.waitForOutput("good\n")
    let retry = retryQueue(of: queue, after: .seconds(10))
    #expect(worker.error.contains("the copy of task 1 to '\(retry)'"), "\(worker.error)")
    try Broker.shared.setPermissions(of: user, configure: "^(\(queue)|\(retry))$")
    try waitUntil("the task waits for its retry") { (try? waiting(in: retry)) == 1 }
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `publishes a retry again when its connection is lost before the confirm`() throws {
    let host = try OwnVirtualHost()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try host.unregisteredQueue()
    let retry = retryQueue(of: queue, after: .seconds(3600))
    let options = ["-j", "2", "--retry-delay", "1h"]
    let worker = try worker(queue, options, script: "exit 1")
      .at(Broker.shared.with(url: proxy.url(of: host.broker))).start()
    try worker.wait(for: .consuming)
    try publish(["first"], to: queue, at: host.broker)
    // The second connection publishes retries. It is open when the first retry is published.
    try worker.waitForState("1 scheduled for retry")
    proxy.mute(2)
    try publish(["second"], to: queue, at: host.broker)
    try waitUntil("the second retry is published, unconfirmed") {
      try waiting(in: retry, at: host.broker) == 2
    }
    proxy.cut(only: 2)
    try waitUntil("the retry is published again") { try waiting(in: retry, at: host.broker) == 3 }
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.containsWhole("2 scheduled for retry"), "\(result.error)")
    try expect(consumers(of: queue, at: host.broker), equals: 0)
    try expectEmpty(queue, at: host.broker)
  }

  @Test(.slow, .long) func `publishes a retry again when the broker does not confirm it in time`() throws {
    let host = try OwnVirtualHost()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try host.unregisteredQueue()
    let retry = retryQueue(of: queue, after: .seconds(3600))
    // Without heartbeats, a silent connection does not count as lost.
    let options = ["-j", "2", "--retry-delay", "1h", "--heartbeat", "0"]
    let worker = try worker(queue, options, script: "exit 1")
      .at(Broker.shared.with(url: proxy.url(of: host.broker))).start()
    try worker.wait(for: .consuming)
    try publish(["first"], to: queue, at: host.broker)
    try worker.waitForState("1 scheduled for retry")
    proxy.mute(2)
    try publish(["second"], to: queue, at: host.broker)
    try worker.waitForError("the broker has not confirmed the task in time")
    try waitUntil("the retry is published again") { try waiting(in: retry, at: host.broker) == 3 }
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.containsWhole("2 scheduled for retry"), "\(result.error)")
  }
}
