import TestSupport
import Testing

@testable import AMQP

@Suite(.units) struct UnencodableReplyTests {
  private static let bare = AMQPError(replyCode: 541, replyText: "INTERNAL_ERROR", operation: "test")
  /// A name of 39 bytes.
  private static let long = "ä" + String(repeating: "a", count: 37)

  @Test(arguments: [
    ["3.11.5", "задачи", "任务", "the virtual host '任务' (use an ASCII name, or RabbitMQ 4.0.5 or later)"],
    ["3.12.0", "задачи", "/", "the queue 'задачи' (use an ASCII name, or RabbitMQ 4.0.5 or later)"],
    ["4.0.4", "я - Feature `", "/", "(use an ASCII name, or RabbitMQ 4.0.5 or later)"],
    ["4.0.5", long, "/", "the queue '\(long)' (use an ASCII name)"],
    ["4.3.6", "q", long, "the virtual host '\(long)' (use an ASCII name)"],
  ])
  func `the error names its probable cause, and keeps its kind, prefix and reason`(row: [String]) {
    let error = Self.bare.explained(byUnansweredQueues: ["q", row[1]], in: row[2], on: "RabbitMQ \(row[0])")
    #expect(error.mayBeCausedByName)
    #expect(error.detail.hasSuffix(row[3]))
    #expect(error.kind == .connectionLost)
    #expect(error.reason == .internalError)
    #expect(error.isCausedByRequest)
  }

  @Test(arguments: [
    ["RabbitMQ 3.11.4", "задачи", "任务"], ["RabbitMQ 3.11.28", "задачи", "/"], ["RabbitMQ 4.0.4", long, "ÿ"],
    ["RabbitMQ 4.0.5", "задачи", "/"], ["RabbitMQ 4.0.5", String(long.dropLast()), "/"],
    ["RabbitMQ 4.3.6", String(repeating: "a", count: 255), "/"], ["LavinMQ 4.3.6", long, "/"],
  ])
  func `a name that the broker can encode is not blamed`(row: [String]) {
    #expect(Self.bare.explained(byUnansweredQueues: [row[1]], in: row[2], on: row[0]) == Self.bare)
  }

  @Test(arguments: [("mail", "shop_test", true), ("test_mail", "shop", true), ("mail", "shop", false)])
  func `a cluster that is not formed may be blamed on an underscore`(
    queue: String, vhost: String, isBlamed: Bool
  ) {
    let text = "INTERNAL_ERROR - Cannot declare quorum queue '\(queue)' on node 'a_b@c': cluster_not_formed"
    let error = AMQPError(replyCode: 541, replyText: text, operation: "test")
      .explained(byUnansweredQueues: [queue], in: vhost, on: "RabbitMQ 4.3.6")
    #expect(error.detail.contains("same internal name") == isBlamed)
    #expect(error.kind == .unavailable)
  }

  @Test func `no name is blamed without a request, or if the broker gives a cause`() {
    #expect(Self.bare.explained(byUnansweredQueues: [], in: "任务", on: "RabbitMQ 3.13.7") == Self.bare)
    let other = AMQPError(replyCode: 541, replyText: "INTERNAL_ERROR - timeout", operation: "test")
    #expect(other.explained(byUnansweredQueues: ["任务"], in: "/", on: "RabbitMQ 3.13.7") == other)
  }
}
