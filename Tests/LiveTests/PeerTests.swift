import Glibc
import TestSupport
import Testing

/// Works with other clients: RabbitMQ's Python tutorial and Debian's amqp-tools.
@Suite(.live) struct PeerTests {
  @Test(arguments: ["classic", "quorum"])
  func `the worker receives tasks from the tutorial's Python publisher`(type: String) throws {
    let queue = freshQueue()
    try Peer.python("new_task", queue, type, "it's a \"Käse\"").succeed()
    let worker = try Program.workq("work", "-q", queue, "--dot", "10ms").start()
    try worker.waitForOutput("Done")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.output.contains(#" [x] Received 'it\'s a "Käse"'"# + "\n"), "\(result.output)")
    try expectEmpty(queue)
  }

  @Test func `the tutorial's Python worker receives and acknowledges tasks from publish`() throws {
    let queue = freshQueue()
    let worker = try Peer.python("worker", queue, "quorum").start()
    try worker.waitForOutput("Waiting")
    let publish = try Program.workq("publish", "-q", queue, "it's a \"Käse\"\n").run()
    #expect(publish.status == 0)
    #expect(publish.error == "")
    try worker.waitForOutput("Done mode=2")
    #expect(worker.output.contains(#" [x] Received 'it\'s a "Käse"\n'"#))
    try expectEmpty(queue, within: 120)
  }

  @Test(.everyVersion)
  func `a task that another client brings back from the failed queue has all its attempts`() throws {
    let queue = freshQueue()
    try publish(["task"], to: queue)
    let first = try Program.workq("work", "-q", queue, "--drain", "--max-attempts", "1", "--", "false").run()
    #expect(first.status == 1, "\(first.error)")
    try Peer.move(from: "\(queue).failed", to: queue)
    let second = try Program.workq(
      "work", "-q", queue, "--drain", "--max-attempts", "1", "--", "sh", "-c", "echo $WORKQ_ATTEMPT"
    ).run()
    #expect(second.output == "1\n", "\(second.error)")
  }

  @Test func `a negative decimal of pika keeps its sign, also in a copy`() throws {
    let queue = try emptyQueue()
    let script = """
      import decimal, pika, sys
      channel = pika.BlockingConnection(pika.URLParameters(sys.argv[1])).channel()
      channel.confirm_delivery()
      properties = pika.BasicProperties(headers={"amount": decimal.Decimal("-1.5")})
      channel.basic_publish("", sys.argv[2], "task", properties)
      """
    try Program("/usr/bin/python3", ["-c", script, Broker.shared.url, queue]).succeed()
    let result = try worker(queue, ["--drain"], script: "echo $WORKQ_HEADER_AMOUNT; exit 65").run()
    #expect(result.output == "-15e-1\n")
    let parked = try Program.workq("peek", "\(queue).failed", "--json").succeed()
    #expect(parked.output.contains(#""amount":"-1.5""#), "\(parked.output)")
  }
}
