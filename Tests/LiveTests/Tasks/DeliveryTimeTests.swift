import TestSupport
import Testing

/// From RabbitMQ 4.4 on, a quorum queue hides a task until its `x-opt-delivery-time`, so no copy may have that header.
///
/// A proxy reports that version to workq. The time in these tests has passed, so that every version shows the task.
@Suite(.live) struct DeliveryTimeTests {
  /// A script that copies the task of the queue `q`, and the queue that gets the copy.
  typealias Copy = (script: String, queue: String)

  private static let header = "x-opt-delivery-time"
  private static let copies: [Copy] = [
    ("workq work q --count 1 --retry-delay 1h -- false", "q.retry.3600000ms"),
    ("workq work q --count 1 --max-attempts 1 -- false || true", "q.failed"),
    ("workq work q --count 1 --on-failure requeue -- false", "q"),
    ("workq work q --count 1 --then next -- cat", "next"),
    ("workq move q next", "next"),
    ("workq peek q --json >saved; workq purge q --force; workq publish --jsonl <saved", "q"),
    // Without a declare, a restore could send the task before the broker has reported its version.
    ("workq peek q --json >saved; workq purge q --force; workq publish --jsonl --no-declare <saved", "q"),
  ]

  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  /// Publishes a task with the header, makes the copy, and returns whether the copy has the header, too.
  private func keepsHeader(in copy: Copy, type: String, reportsNewVersion: Bool) throws -> Bool {
    try host.sh(
      "workq declare q next --type \(type); workq publish -q q -H \(Self.header):=1000 -H mine=kept task")
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    if reportsNewVersion {
      let version = Array("\(try Broker.shared.version).".utf8)
      proxy.replaceInAnswers(version, by: Array("4.4.0".utf8.prefix(version.count)))
    }
    try host.sh(copy.script, as: host.broker.with(url: proxy.url(of: host.broker)))
    try expectWaiting(in: copy.queue, at: host.broker, equals: 1)
    let headers = try #require(try SeenMessage.take(from: copy.queue, at: host.broker)).headers
    #expect(headers["mine"] as? String == "kept")
    return headers[Self.header] != nil
  }

  @Test(arguments: ["classic", "quorum"], copies)
  func `on RabbitMQ 4.4, a copy loses the delivery time`(type: String, copy: Copy) throws {
    try #expect(!keepsHeader(in: copy, type: type, reportsNewVersion: true))
  }

  /// A command may read the header, and wait by itself.
  @Test(
    .enabled(if: try Broker.shared.version < RabbitMQVersion(4, 4), "RabbitMQ 4.4 obeys the header"),
    arguments: ["classic", "quorum"], copies)
  func `before RabbitMQ 4.4, a copy keeps the delivery time`(type: String, copy: Copy) throws {
    try #expect(keepsHeader(in: copy, type: type, reportsNewVersion: false))
  }

  @Test func `on RabbitMQ 4.4, a task loses its delivery time when its queue is recreated`() throws {
    let copy = (script: "workq declare q --type quorum --recreate --force", queue: "q")
    try #expect(!keepsHeader(in: copy, type: "classic", reportsNewVersion: true))
  }

  @Test(arguments: ["classic", "quorum"]) func `a new task keeps its delivery time`(type: String) throws {
    let record = #"{"body": "task", "headers": {"\#(Self.header)": 1000, "mine": "kept"}}"#
    let script = "echo '\(record)' | workq publish --jsonl -q next"
    try #expect(keepsHeader(in: (script, "next"), type: type, reportsNewVersion: true))
  }
}
