import AMQP
import TestSupport
import Testing

@Suite(.units) struct BrokerVersionTests {
  @Test(arguments: [
    ("RabbitMQ 3.10.8", 3, 10, 8), ("RabbitMQ 4.3.0-beta.1", 4, 3, 0), ("RabbitMQ 3.13.7+2", 3, 13, 7),
    ("RabbitMQ 4.1", 4, 1, 0), ("RabbitMQ v4.3.12.dev", 4, 3, 12),
    ("RabbitMQ tanzu+rabbitmq.v3.13.12.dev", 3, 13, 12), ("RabbitMQ tanzu+rabbitmq.v3.13.dev", 3, 13, 0),
    ("RabbitMQ tanzu-prerelease+rabbitmq.v4.0.5.dev.1.8.g37372ff", 4, 0, 5),
    ("RabbitMQ 4.2.3+v9.9.9", 4, 2, 3),
  ])
  func `reads the version from the broker's description`(
    description: String, major: Int, minor: Int, patch: Int
  ) {
    #expect(
      BrokerVersion(serverVersion: description) == BrokerVersion(major: major, minor: minor, patch: patch))
  }

  @Test(arguments: ["", "LavinMQ 2.1.0", "RabbitMQ", "RabbitMQ x.y", "RabbitMQ 3", "RabbitMQ tanzu+a.1.8"])
  func `reads no version from other brokers or malformed text`(description: String) {
    #expect(BrokerVersion(serverVersion: description) == nil)
  }

  @Test(arguments: [("3.10.8", true), ("3.11.28", true), ("3.12.4", true), ("3.13.0", false)])
  func `knows which versions keep nacking after a lost leader`(version: String, keepsNacking: Bool) {
    #expect(BrokerVersion(serverVersion: "RabbitMQ \(version)")?.keepsNackingAfterLeaderLoss == keepsNacking)
  }
}
