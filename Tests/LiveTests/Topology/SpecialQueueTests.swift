import Foundation
import TestSupport
import Testing

/// Queues that are not classic or quorum queues: streams, and the queues of direct replies.
@Suite(.live) struct SpecialQueueTests {
  private let queue = freshQueue("special")

  @Test(.everyVersion) func `work refuses a stream with 78`() throws {
    try expect(Program.workq("declare", "--type", "stream", queue).run().status, equals: 0)
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--drain"], script: "cat").run()
    #expect(result.status == 78)
    #expect(result.error.contains("it is a stream"), "\(result.error)")
  }

  @Test(.everyVersion) func `work refuses a queue that is a stream by the default of its virtual host`()
    throws
  {
    let broker = Broker.shared
    let host = freshQueue("host")
    try broker.addVirtualHost(host, defaultQueueType: "stream")
    let there = broker.with(url: broker.url.replacing("%2f", with: host))
    try Peer.declare(queue, "{}", at: there)
    try #require(broker.queueTypes(in: host)[queue] == "stream")
    let result = try worker(queue, ["--drain"], script: "cat").at(there).run()
    #expect(result.status == 78)
    #expect(result.error.contains("it is a stream"), "\(result.error)")
  }

  @Test(.everyVersion) func `publishes a reply to amq.rabbitmq.reply-to once`() throws {
    // The client prints the name of its reply queue, and then the replies that arrive within a second.
    let script = """
      import os, sys, pika
      connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
      client = connection.channel()
      server = connection.channel()
      client.basic_consume("amq.rabbitmq.reply-to", lambda c, m, p, body: print(body.decode(), flush=True), True)
      server.queue_declare(sys.argv[1])
      server.basic_consume(sys.argv[1], lambda c, m, p, body: print(p.reply_to, flush=True), True)
      client.basic_publish("", sys.argv[1], b"", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
      while sys.stdin.fileno() is not None:
        connection.process_data_events(time_limit=0.1)
        if os.path.exists(sys.argv[2]): break
      connection.process_data_events(time_limit=1)
      """
    let scratch = try ScratchDirectory()
    let done = "\(scratch.path)/done"
    let client = try Program("/usr/bin/python3", ["-c", script, queue, done]).start()
    try waitUntil("the request has arrived") { client.output.contains("\n") }
    let address = client.output.trimmingCharacters(in: .newlines)
    let reply = try Program.workq("publish", "-q", address, "answer").run()
    #expect(reply.status == 0, "\(reply.error)")
    try "".write(toFile: done, atomically: true, encoding: .utf8)
    try expect(client.end().output, equals: "\(address)\nanswer\n")
  }
}
