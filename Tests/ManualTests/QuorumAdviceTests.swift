import Foundation
import TestSupport
import Testing

/// Tests that what people copy from the docs gives them safe queues, and keeps the tasks in them.
@Suite(.live) struct QuorumAdviceTests {
  @Test(arguments: ["cron", "nightly", "settings"])
  func `crontabs and services leave the type of missing queues to workq`(mark: String) throws {
    let block = try #require(Example.shown(marked: mark).first)
    #expect(!block.lines.joined().contains("WORKQ_QUEUE_TYPE"))
  }

  @Test func `no example gives up or spells out the safeguards of the default queue`() throws {
    let commands = Example.all.flatMap(\.steps).map(\.command).filter { $0.contains("workq declare") }
    try #require(!commands.isEmpty)
    for command in commands {
      #expect(!command.contains("--type quorum"), "\(command)")
      #expect(!command.contains("1000000000"), "\(command)")
    }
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
  @Test(.slow, .everyVersion, arguments: [true, false])
  func `the checklist protects failed queues of both types`(maySetOperatorPolicy: Bool) throws {
    let host = try OwnVirtualHost()
    let replacement: String = try Self.commands(marked: "without operator policy")
    try Self.run(#"rabbitmqctl set_policy all '.*' '{"max-length":5}' --priority 1"#, in: host)
    for type in ["classic", "quorum"] {
      let steps: String = try Self.checklist(maySetOperatorPolicy ? [2, 3] : [2], for: type)
      try Self.run(
        """
        \(steps)
        \(maySetOperatorPolicy ? "" : replacement)
        workq declare \(type).failed --type \(type)
        seq 20 | workq publish --lines -q \(type).failed
        """, in: host)
      for _ in 1...22 { try Peer.borrow(20, from: "\(type).failed", for: 0, at: host.broker) }
      try expect(host.broker.taskCount(in: "\(type).failed"), equals: 20)
    }
  }

  @Test(
    .slow, .everyVersion,
    .enabled(if: try Broker.shared.version >= RabbitMQVersion(4, 0), "RabbitMQ 3 has no default limit"))
  func `the operator policy keeps tasks through more than 20 returns`() throws {
    let host = try OwnVirtualHost()
    try host.sh("for queue in mail mailbox; do WORKQ_QUEUE_TYPE=quorum workq publish -q $queue task; done")
    try Self.run(Self.checklist([2, 3]), in: host)
    let retryQueue: String = "mail.retry.3600000ms"
    try host.sh("workq work mail --count 1 --retry-delay 1h -- false; workq publish -q mail task")
    for queue in ["mailbox", "mail", retryQueue] {
      for _ in 1...30 { try Peer.borrow(1, from: queue, for: 0, at: host.broker) }
    }
    try expect(host.broker.taskCount(in: "mail"), equals: 1)
    try expect(host.broker.taskCount(in: retryQueue), equals: 1)
    // The pattern does not match this queue, whose loss shows that the returns have counted.
    try expect(host.broker.taskCount(in: "mailbox"), equals: 0)
  }

  /// Only this test runs the real rabbitmqctl.
  @Test(.slow, .everyVersion) func `the whole checklist passes its final check`() throws {
    let host = try OwnVirtualHost()
    let home = try ScratchDirectory()
    let hasOperatorColumn: Bool = try Broker.shared.version >= RabbitMQVersion(3, 12)
    try host.sh("workq declare mail --type classic; workq declare mail.failed --type quorum")
    var lines: [String] = []
    // Each step has a time limit of its own, because rabbitmqctl can take half a minute on a busy machine.
    for step in 1...6 {
      var commands: String = try Self.checklist([step])
      // The page lists this as a special case.
      if !hasOperatorColumn { commands = commands.replacing(" operator_policy", with: "") }
      let result = try host.sh(
        """
        export HOME='\(home.path)'
        rabbitmqctl() { '\(Self.brokerScript)' ctl "$WORKQ_TEST_BROKER" "$@" -p '\(host.name)'; }
        \(commands)
        """)
      lines = result.outputLines
    }
    let policies: String = hasOperatorColumn ? "protect-mail\tprotect-mail" : "protect-mail"
    #expect(lines.contains("mail\tquorum\t\(policies)"))
    #expect(lines.contains("mail.failed\tquorum\t\(policies)"))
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
    try Self.run(policies, in: host)
    try host.sh("workq declare mail --type classic; seq 3 | workq publish --lines -q mail")
    try Self.run(Self.checklist([2, 3, 5]), in: host)
    try host.sh("seq 20 | workq publish --lines -q mail")
    try expect(Broker.shared.queueTypes(in: host.name)["mail"], equals: "quorum")
    try expect(host.broker.taskCount(in: "mail"), equals: 3 + 20)
  }

  /// The limit is the queue's own, but its `reject-publish` comes from a policy that the checklist replaces.
  @Test(.slow, .everyVersion, arguments: [false, true])
  func `a full queue still refuses new tasks after the checklist`(addsLaterPolicy: Bool) throws {
    let host = try OwnVirtualHost()
    try Self.run(
      """
      rabbitmqctl set_policy all '.*' '{"overflow":"reject-publish"}' --priority 1
      workq declare mail --type quorum --max-length 5
      seq 5 | workq publish --lines -q mail
      """, in: host)
    try Self.run(Self.checklist([2, 3]), in: host)
    if addsLaterPolicy { try Self.run(Self.commands(marked: "later policy"), in: host) }
    // A quorum queue accepts a few tasks beyond its limit.
    let publishing = try host.sh(
      "for task in $(seq 6 12); do workq publish -q mail $task || echo refused; done")
    #expect(publishing.outputLines.contains("refused"))
    let tasks: [String] = try host.sh("workq work mail --drain --quiet --argument -- echo").outputLines
    #expect(Array(tasks.prefix(5)) == ["1", "2", "3", "4", "5"])
  }

  @Test(.slow, .everyVersion) func `the later policy does not bring a delivery limit back`() throws {
    let host = try OwnVirtualHost()
    try Self.run(Self.checklist([2, 3]), in: host)
    try Self.run(Self.commands(marked: "later policy"), in: host)
    try host.sh("WORKQ_QUEUE_TYPE=quorum workq publish -q mail task")
    for _ in 1...25 { try Peer.borrow(1, from: "mail", for: 0, at: host.broker) }
    try expect(host.broker.taskCount(in: "mail"), equals: 1)
  }

  @Test(.slow, .everyVersion) func `the policy for --once-per keeps expired markers out of the failed queue`()
    throws
  {
    let host = try OwnVirtualHost()
    let keys: String = #""dead-letter-exchange":"","dead-letter-routing-key":"mail.failed","overflow""#
    let steps: String = try Self.checklist([2, 3, 5]).replacing(#""overflow""#, with: keys)
    try Self.run("\(steps)\n\(Self.commands(marked: "once policy"))\nworkq declare mail.failed", in: host)
    try waitUntil("the first marker has expired") {
      // Each question costs the broker some processor time.
      usleep(500_000)
      try host.sh("workq publish -q mail --once-per 10s task")
      return try host.broker.taskCount(in: "mail") > 1
    }
    try expect(host.broker.taskCount(in: "mail.failed"), equals: 0)
  }

  /// The TTL is long, because a busy machine must finish the checklist and the renewal within it.
  @Test(.slow, .long, .everyVersion) func `renewed tasks outlive the TTL of a replaced policy`() throws {
    let host = try OwnVirtualHost()
    let steps: String = try Self.checklist([2, 3])
    let renewal: String = try Self.commands(marked: "renew")
    let failedRenewal: String = renewal.replacing("from=$q ", with: "from=$q.failed ")
    try Self.run(
      """
      rabbitmqctl set_policy all '.*' '{"message-ttl":60000}' --priority 1
      workq declare mail mail.failed mailbox --type quorum
      for queue in mail mail.failed mailbox; do seq 3 | workq publish --lines -q $queue; done
      \(steps)
      \(renewal)
      \(failedRenewal)
      """, in: host)
    try waitUntil("the younger tasks of an unprotected queue have expired") {
      // Each question costs the broker some processor time.
      usleep(500_000)
      return try host.broker.taskCount(in: "mailbox") == 0
    }
    let types: [String: String] = try Broker.shared.queueTypes(in: host.name)
    for queue in ["mail", "mail.failed"] {
      try expect(host.broker.taskCount(in: queue), equals: 3)
      #expect(types["\(queue).converting"] == nil)
    }
  }

  @Test(.slow, .everyVersion) func `the checklist for further queues leaves the first one protected`() throws
  {
    let host = try OwnVirtualHost()
    let queues: [String] = ["mail", "mail.urgent", "a+b (c)"]
    try Self.run(#"rabbitmqctl set_policy all '.*' '{"max-length":5}' --priority 1"#, in: host)
    for queue in queues { try Self.run(Self.checklist([2, 3, 5], for: queue), in: host) }
    for queue in queues {
      try host.sh("seq 20 | workq publish --lines -q '\(queue)'")
      try expect(host.broker.taskCount(in: queue), equals: 20)
    }
  }

  private static let brokerScript: String = "\(TestEnvironment.repository)/Tests/TestSupport/broker"

  /// Runs a script whose `rabbitmqctl` can only set policies, but does so without starting an Erlang machine.
  ///
  /// The arguments must be in the order of the docs: name, pattern, definition, `--priority`, and any `--apply-to`.
  private static func run(_ script: String, in host: OwnVirtualHost) throws {
    try host.sh(
      #"""
      rabbitmqctl() {
        case $1 in set_policy) setter=parse_set ;; set_operator_policy) setter=parse_set_op ;; *) return 1 ;; esac
        binaries=$(printf '%s\n' '\#(host.name)' "$2" "$3" "$4" "$6" "${8:-all}" tests |
          sed 's/[\\"]/\\&/g; s/.*/<<"&">>/' | paste -s -d , -)
        '\#(brokerScript)' evaluate "$WORKQ_TEST_BROKER" "ok = rabbit_policy:$setter($binaries)"
      }
      \#(script)
      """#)
  }

  /// Returns the commands after a mark in the docs.
  private static func commands(marked mark: String) throws -> String {
    let block = try #require(Example.shown(marked: mark).first)
    return block.lines.joined(separator: "\n")
  }

  /// Returns the checklist's variables and some of its steps as a script; the final check counts as step 6.
  private static func checklist(_ steps: [Int], for queue: String = "mail") throws -> String {
    var parts: [String] = try commands(marked: "checklist").components(separatedBy: "\n# ")
    try #require(parts.count == 6)
    parts.insert(String(try commands(marked: "conversion step").trimmingPrefix("# ")), at: 5)
    let variables: String = parts[0].replacing("q=mail;", with: "q='\(queue)';")
    let chosenParts: [String] = [variables] + steps.map { parts[$0] }
    let type: String = try Broker.shared.defaultWorkQueueType == "quorum" ? "" : " --type quorum"
    return chosenParts.joined(separator: "\n# ").replacing("--recreate", with: "--recreate --force\(type)")
  }
}
