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
  func `the policies for all work queues protect failed queues of both types`() throws {
    let host = try OwnVirtualHost()
    try Broker.shared.setPolicy("all", #"{"max-length": 5}"#, for: ".*", priority: 0, in: host.name)
    try host.sh(
      """
      \(Self.commands(marked: "policy", in: host))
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

  @Test(
    .slow, .everyVersion,
    .enabled(if: try Broker.shared.version >= RabbitMQVersion(4, 0), "RabbitMQ 3 has no default limit"))
  func `the operator policy keeps tasks through more than 20 returns`() throws {
    let host = try OwnVirtualHost()
    let result = try host.sh(
      """
      export WORKQ_QUEUE_TYPE=quorum
      for queue in mail mailbox; do workq publish -q $queue task; done
      \(Self.commands(marked: "checklist", step: 2, in: host))
      rabbitmqctl list_queues name effective_policy_definition
      workq publish -q mail.later task
      """)
    let listedQueues = result.outputLines.filter { $0.hasPrefix("mail") && $0.contains("1000000000") }
    #expect(listedQueues.count == 1, "\(result.output)")
    for queue in ["mailbox", "mail", "mail.later"] {
      for _ in 1...30 { try Peer.borrow(1, from: queue, for: 0, at: host.broker) }
    }
    try expect(host.broker.taskCount(in: "mail"), equals: 1)
    try expect(host.broker.taskCount(in: "mail.later"), equals: 1)
    // The pattern does not match this queue, whose loss shows that the returns have counted.
    try expect(host.broker.taskCount(in: "mailbox"), equals: 0)
  }

  /// Commands that set policies under which a quorum queue discards tasks.
  ///
  /// A policy without a priority has 0, so it cannot override these.
  private static let discardingPolicies: [String] = [
    #"rabbitmqctl set_policy all '.*' '{"max-length":5}' --priority 1"#,
    #"rabbitmqctl set_operator_policy all '.*' '{"max-length":5}' --priority 1"#,
    #"rabbitmqctl set_policy all '.*' '{"max-length-bytes":5}' --priority 1"#,
    // A quorum queue ignores the second policy, so the limit begins to apply during the conversion.
    """
    rabbitmqctl set_policy all '.*' '{"max-length":1}' --priority 1
    rabbitmqctl set_policy lazy '.*' '{"queue-mode":"lazy"}' --priority 2
    """,
  ]

  @Test(.slow, .everyVersion, arguments: discardingPolicies)
  func `the checklist for production makes a quorum queue that keeps its tasks under a policy`(
    policies: String
  ) throws {
    let host = try OwnVirtualHost()
    let home = try ScratchDirectory()
    var checklist = Self.commands(marked: "checklist", in: host)
      .replacing("--recreate", with: "--recreate --force")
    let isSpecialCase = try Broker.shared.version < RabbitMQVersion(3, 12)
    if isSpecialCase {
      // The table below the checklist tells the users of these versions to make both changes.
      checklist = checklist.replacing("--apply-to quorum_queues", with: "--apply-to queues")
        .replacing("effective_policy_definition", with: "policy")
    }
    let preparation = "\(policies); workq declare mail --type classic; seq 3 | workq publish --lines -q mail"
    // Each step has a time limit of its own, because rabbitmqctl can take half a minute on a busy machine.
    let steps = checklist.replacing("\n# ", with: "\0# ").split(separator: "\0").map(String.init)
    let results = try ([preparation] + steps + ["seq 20 | workq publish --lines -q mail"]).map {
      try host.sh("export HOME='\(home.path)'\n\(Self.rabbitmqctl(in: host))\n\($0)")
    }
    #expect(results.map(\.error).joined().contains("the type of 'mail' is quorum"))
    let finalCheck = try #require(results.flatMap(\.outputLines).first { $0.hasPrefix("mail\t") })
    if isSpecialCase {
      #expect(finalCheck == "mail\tkeep-mail")
    } else {
      let limits: [String] = finalCheck.matches(of: #/\d+/#).map { String($0.0) }
      #expect(limits == ["1000000000", "1000000000"], "\(finalCheck)")
    }
    try expect(host.broker.taskCount(in: "mail"), equals: 3 + 20)
  }

  /// Returns the definition of a shell function `rabbitmqctl` that acts on a virtual host.
  private static func rabbitmqctl(in host: OwnVirtualHost) -> String {
    let script = "\(TestEnvironment.repository)/Tests/TestSupport/broker"
    return """
      rabbitmqctl() { '\(script)' ctl "$WORKQ_TEST_BROKER" "$@" -p '\(host.name)'; }
      """
  }

  /// Returns the commands after a mark in the docs as a script, whose `rabbitmqctl` acts on a virtual host.
  ///
  /// With a `step`, only the commands below the comment with that number are returned.
  private static func commands(marked mark: String, step: Int? = nil, in host: OwnVirtualHost) -> String {
    var lines = Example.shown(marked: mark).flatMap(\.lines)[...]
    if let step {
      lines = lines.drop { !$0.hasPrefix("# \(step).") }.dropFirst().prefix { !$0.hasPrefix("#") }
    }
    let commands = lines.joined(separator: "\n")
    return """
      \(Self.rabbitmqctl(in: host))
      \(commands)
      """
  }
}
