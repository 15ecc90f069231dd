import Foundation
import TestSupport
import Testing

/// Workers and control requests on a broker that has reached its limit of connections or queues.
@Suite(.live, .long) final class BrokerLimitTests {
  private let host: OwnVirtualHost

  init() throws {
    host = try OwnVirtualHost()
    try host.workq("declare", "q").succeed()
  }

  private func limit(_ what: String, to number: Int) throws {
    try Broker.shared.limit(virtualHost: host.name, what, to: number)
  }

  private func waitForConnections(_ count: Int) throws {
    try waitUntil("there are \(count) connections") {
      try Broker.shared.connectionCount(in: host.name) == count
    }
  }

  /// Starts a worker, and returns when the worker has a control queue and no other connection than that of its tasks.
  private func startListeningWorker(script: String) throws -> RunningProgram {
    let worker = try worker("q", script: script).at(host.broker).start()
    try waitUntil("the worker has a control queue") {
      try Broker.shared.queueTypes(in: host.name).keys.contains { $0.hasPrefix("q.worker.") }
    }
    try waitForConnections(1)
    return worker
  }

  @Test func `an idle worker gives up all connections but one, and opens them again when it needs them`()
    throws
  {
    let worker = try worker("q", ["--retry-delay", "100ms"], script: "[ $WORKQ_ATTEMPT = 2 ] && cat").at(
      host.broker
    )
    .start()
    try host.workq("publish", "-q", "q", "--wait", "a").succeed()
    try host.workq("ps", "q").succeed()
    try waitForConnections(1)
    try host.workq("publish", "-q", "q", "--wait", "b").succeed()
    #expect(worker.output == "ab")
    #expect(!worker.error.contains("cannot"), "\(worker.error)")
  }

  @Test func `a worker says that it cannot report a task, and reports it when a connection is free`() throws {
    let gate = try NamedPipe()
    let worker = try startListeningWorker(script: "echo running; read line <'\(gate.path)'")
    let publish = try host.workq("publish", "-q", "q", "--wait", "a").start()
    try worker.waitForOutput("running")
    try limit("max-connections", to: 1)
    try gate.write("end\n")
    try worker.waitForError(
      "cannot report finished tasks to 'publish --wait', which may count them as lost: NOT_ALLOWED")
    try limit("max-connections", to: -1)
    try expect(publish.end().status, equals: 0)
  }
}
