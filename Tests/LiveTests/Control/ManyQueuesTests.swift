import Foundation
import TestSupport
import Testing

/// Control requests for so many queues that their routing keys meet the limit of RabbitMQ 4.4: 64 each in `CC` and `BCC`.
///
/// The tests do not need that version. They look at the messages, and let a proxy provoke the refusal.
@Suite(.live) struct ManyQueuesTests {
  /// A control request as a queue has received it; the broker removes `BCC`.
  private struct Request: Hashable {
    let routingKey: String
    let ccCount: Int
  }

  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  /// Declares the queues, and the queue `observer`, which gets the requests for the last of them.
  private func declareQueues(_ count: Int) throws -> [String] {
    let queues = (0..<count).map { String(format: "q%03d", $0) }
    try Peer.fill(queues, with: [], at: host.broker)
    try host.workq("declare", "observer", "--bind", "amq.direct:workq.\(queues[count - 1])").succeed()
    return queues
  }

  /// Returns the requests in `observer`, and empties that queue.
  private func takeRequests() throws -> [Request] {
    let script =
      #"workq peek observer --count all --json | jq -r '"\(.delivery.routing_key) \(.headers.CC | length)"'"#
    let lines = try host.sh(script).outputLines.map { $0.split(separator: " ") }
    try host.workq("purge", "observer", "--force").succeed()
    return try lines.map { Request(routingKey: String($0[0]), ccCount: try #require(Int($0[1]))) }
  }

  /// Starts a worker whose task runs until the gate opens.
  private func startTask(in queue: String, gate: NamedPipe) throws -> RunningProgram {
    try publish(["task"], to: queue, at: host.broker)
    let running = try worker(queue, script: "echo started; read x <'\(gate.path)'").at(host.broker).start()
    try running.waitForOutput("started")
    try waitUntil("the worker answers") { try host.workq("ps", queue).run().error.containsWhole("1 worker") }
    return running
  }

  /// Runs `pause` through a proxy that gives a header the type of a byte array, for which the broker refuses the publish.
  private func pause(_ queues: [String], refusing header: String) throws -> Program.Result {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let name = [UInt8(header.utf8.count)] + Array(header.utf8)
    proxy.replaceInRequests(name + Array("A".utf8), by: name + Array("x".utf8))
    return try Program.workq(["pause"] + queues + ["--", "echo", "started"])
      .at(host.broker.with(url: proxy.url(of: host.broker))).run()
  }

  /// The keys of 70 queues exceed the limit, which late releases of 4.2 may have, too.
  private static func pausableCounts() throws -> [Int] {
    try Broker.shared.version < RabbitMQVersion(4, 2) ? [64, 70] : [64]
  }

  @Test(.slow, .everyVersion, arguments: try pausableCounts())
  func `pause reaches the last queue and its marker with one message`(count: Int) throws {
    let queues = try declareQueues(count)
    let last = queues[count - 1]
    let connected = try worker(last, script: "cat").at(host.broker).start()
    try waitUntil("the worker answers") { try host.workq("ps", last).run().error.containsWhole("1 worker") }
    try host.workq("purge", "observer", "--force").succeed()
    let gate = try NamedPipe()
    let command = ["--", "sh", "-c", "echo begins; read x <'\(gate.path)'"]
    let pause = try Program.workq(["pause"] + queues + command).at(host.broker).start()
    try pause.waitForOutput("begins")
    try connected.wait(for: .paused)
    let starting = try worker(last, script: "cat").at(host.broker).start()
    try starting.wait(for: .paused)
    try gate.write("\n")
    try expect(pause.end().status, equals: 0)
    let requests = try takeRequests()
    #expect(Set(requests.map(\.routingKey)) == ["workq.q000"])
    #expect(requests.map(\.ccCount).max() == 64)
  }

  @Test(
    .slow, .everyVersion,
    arguments: [
      (129, Request(routingKey: "workq.q000", ccCount: 64)),
      (130, Request(routingKey: "workq.q129", ccCount: 0)),
    ])
  private func `wait sees a task of the last queue, with at most 129 keys in a message`(
    count: Int, request: Request
  ) throws {
    let queues = try declareQueues(count)
    let gate = try NamedPipe()
    let running = try startTask(in: queues[count - 1], gate: gate)
    try host.workq("purge", "observer", "--force").succeed()
    let wait = try Program.workq(["wait", "--force"] + queues).at(host.broker).start()
    // A wait that sees no task ends after fewer requests. Each request expires after ten seconds, so it is taken at once.
    var requests: [Request] = []
    try waitUntil("the wait has asked many times, or exits") {
      requests += try takeRequests()
      return requests.count >= 10 || !wait.isRunning
    }
    #expect(wait.isRunning, "\(wait.error)")
    try gate.write("\n")
    try expect(wait.end().status, equals: 0)
    #expect(Set(requests) == [request])
    #expect(running.isRunning)
  }

  @Test(.slow) func `a refused pause of more than 64 queues names the limit, and its cure works`() throws {
    let queues = try declareQueues(65)
    let result = try pause(queues, refusing: "BCC")
    #expect(result.status == 78)
    #expect(result.output == "")
    let cure = "at most 64 queues; for more, use: workq pause A... -- workq pause B... -- COMMAND)"
    #expect(result.error.contains(cure), "\(result.error)")
    let nested = try host.sh(
      "workq pause \(queues.dropLast().joined(separator: " ")) -- workq pause q064 -- echo started")
    #expect(nested.output == "started\n")
  }

  @Test func `another refusal of a request names neither the limit nor a deletion`() throws {
    let result = try pause(declareQueues(2), refusing: "CC")
    #expect(result.status == 78)
    #expect(result.error.contains("PRECONDITION_FAILED"), "\(result.error)")
    #expect(!result.error.contains("at most"), "\(result.error)")
    #expect(!result.error.contains("delete"), "\(result.error)")
  }
}
