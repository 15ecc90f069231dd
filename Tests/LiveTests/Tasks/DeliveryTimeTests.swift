import TestSupport
import Testing

/// From RabbitMQ 4.4 on, a quorum queue hides a task until its `x-opt-delivery-time`, so no copy may have that header.
///
/// The time in these tests has passed, so that every version shows the task, and its headers.
@Suite(.live) struct DeliveryTimeTests {
  private static let header = "x-opt-delivery-time"

  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  /// Publishes a task with the header to `q`, runs the script, and returns the headers of the only task in `queue`.
  private func headers(in queue: String, type: String, after script: String) throws -> [String] {
    let preparation = """
      workq declare q next --type \(type) --quiet
      workq publish -q q -H \(Self.header):=1000 -H mine=kept task
      """
    try host.sh("\(preparation)\n\(script)")
    try expectWaiting(in: queue, at: host.broker, equals: 1)
    return try host.sh("workq peek \(queue) --json | jq -r '.headers | keys[]'").outputLines
  }

  @Test(
    arguments: ["classic", "quorum"],
    [
      ("q.retry.3600000ms", "workq work q --drain --retry-delay 1h -- false"),
      ("q.failed", "! workq work q --drain --max-attempts 1 -- false"),
      ("q", "workq work q --count 1 --on-failure requeue -- false"),
      ("next", "workq work q --drain --then next -- cat"),
      ("next", "workq move q next"),
      ("next", "workq move q next --keep-attempts"),
      ("q", "workq peek q --json >saved; workq purge q --force; workq publish --jsonl <saved"),
    ])
  func `a copy loses the delivery time, and keeps other headers`(
    type: String, copy: (queue: String, script: String)
  ) throws {
    let names = try headers(in: copy.queue, type: type, after: copy.script)
    #expect(names.contains("mine"))
    #expect(!names.contains(Self.header))
  }

  @Test func `a task loses its delivery time when its queue is recreated`() throws {
    let names = try headers(
      in: "q", type: "classic", after: "workq declare q --type quorum --recreate --force")
    #expect(names.contains("mine"))
    #expect(!names.contains(Self.header))
  }

  @Test(arguments: ["classic", "quorum"]) func `a new task keeps its delivery time`(type: String) throws {
    let record = #"{"body": "task", "headers": {"\#(Self.header)": 1000}}"#
    let names = try headers(in: "next", type: type, after: "echo '\(record)' | workq publish --jsonl -q next")
    #expect(names.contains(Self.header))
    try #expect(host.workq("peek", "q", "--json").succeed().output.contains(#""\#(Self.header)":1000"#))
  }
}
