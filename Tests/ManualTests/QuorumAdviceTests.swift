import Foundation
import TestSupport
import Testing

/// Tests that what people copy from the docs gives them quorum queues, and keeps the tasks in them.
@Suite(.live) struct QuorumAdviceTests {
  @Test(arguments: ["cron", "one job", "nightly", "settings"])
  func `crontabs and services create missing queues as quorum queues`(mark: String) throws {
    let block = try #require(Example.shown(marked: mark).first)
    #expect(block.lines.contains("WORKQ_QUEUE_TYPE=quorum"))
  }

  @Test func `each declare in the recipes chooses a type`() throws {
    let steps = Example.all.filter { $0.place.hasPrefix("docs/recipes.md:") }.flatMap(\.steps)
    let lines = steps.flatMap { $0.command.split(separator: "\n") }.filter { $0.contains("workq declare") }
    try #require(lines.count > 5)
    for line in lines { #expect(line.contains(/--type|--check/), "\(line)") }
  }

  @Test func `the recipe for a limit per host starts no worker on a queue without that limit`() throws {
    let recipe = try #require(Example.all.first { $0.steps[0].command.hasPrefix("for site in") })
    // A reader's shell continues after an error.
    let preparation = "\(recipe.preparation)\nset +e; workq publish -q shop a"
    let count = Example.Step(command: "wait; workq declare shop")
    let host = try VirtualHost.take()
    let (_, outputs) = try Example(place: "", preparation: preparation, steps: recipe.steps + [count]).run(
      at: host.url)
    #expect(outputs[1].stdout == ["shop: 1 waiting, 0 consumers"])
    try host.giveBack()
  }

  /// For a classic queue, the broker ignores a whole policy that has `delivery-limit`.
  @Test(
    .slow, .everyVersion,
    .enabled(
      if: try Broker.shared.version >= RabbitMQVersion(4, 0), "RabbitMQ 3 must not get the second policy"))
  func `the policies for hosted brokers protect failed queues of both types`() throws {
    let host = try OwnVirtualHost()
    try Broker.shared.setPolicy("all", #"{"max-length": 5}"#, for: ".*", priority: 0, in: host.name)
    let commands = Example.shown(marked: "policy").flatMap(\.lines).joined(separator: "\n")
    let script = "\(TestEnvironment.repository)/Tests/TestSupport/broker"
    try host.sh(
      """
      rabbitmqctl() { '\(script)' ctl "$WORKQ_TEST_BROKER" "$@" -p '\(host.name)'; }
      \(commands)
      for type in classic quorum; do
        workq declare $type.failed --type $type
        seq 20 | workq publish --lines -q $type.failed
      done
      """)
    for queue in ["classic.failed", "quorum.failed"] {
      for _ in 1...22 { try Peer.borrow(20, from: queue, for: 0, at: host.broker) }
      try expect(host.broker.taskCount(in: queue), equals: 20)
    }
  }
}
