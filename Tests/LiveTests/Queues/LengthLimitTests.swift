import TestSupport
import Testing

/// A new queue with a length limit refuses tasks instead of dropping them, unless its options say otherwise.
@Suite(.live, .everyVersion) struct LengthLimitTests {
  private static let dropWarning = "drops its oldest tasks when it is full"
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  @Test(arguments: [
    "workq declare q --max-length 3", "workq declare q --max-bytes 3",
    "workq declare q --max-length 3 --expires 1h",
    "WORKQ_QUEUE_TYPE=classic workq declare q --max-length 3",
    "WORKQ_QUEUE_TYPE=quorum workq declare q --max-length 3",
  ])
  func `a full queue keeps each task that publish has accepted`(declare: String) throws {
    let declared = try host.sh("\(declare); \(declare)")
    #expect(!declared.error.contains(Self.dropWarning), "\(declared.error)")
    let accepted = try host.sh(
      "for n in $(seq 9); do workq publish -q q $n || { [ $? = 75 ]; break; }; echo $n; done")
    #expect((1..<9).contains(accepted.outputLines.count))
    try expect(drain("q", at: host.broker).map(\.text), equals: accepted.outputLines)
  }

  @Test(arguments: [
    ("--max-length 3 --type classic", true), ("--max-length 3 --type quorum", true),
    ("--arg x-max-length:=3", true),
    ("--max-length 3 --overflow drop-head", false),
    ("--max-length 3 --type classic --overflow drop-head", false),
    ("--max-length 3 --dead-letter", false),
  ])
  func `other options keep the broker's default, with a warning if that drops tasks unasked`(
    options: String, isWarned: Bool
  ) throws {
    let declared = try host.sh("workq declare q \(options); workq declare q \(options)")
    #expect(declared.error.ranges(of: Self.dropWarning).count == (isWarned ? 1 : 0), "\(declared.error)")
    try host.sh("for n in $(seq 5); do workq publish -q q $n; done")
    try expect(drain("q", at: host.broker).map(\.text), equals: ["3", "4", "5"])
  }

  @Test func `the queue of workq 3.1 is accepted, and --recreate makes it refuse tasks`() throws {
    let isQuorum = try Broker.shared.version >= RabbitMQVersion(3, 13)
    let type = isQuorum ? "--type quorum --delivery-limit 1000000000" : "--type classic"
    try host.sh(
      "workq declare q --max-length 1 \(type); workq publish -q q old; workq declare q --max-length 1")
    try host.sh("workq declare q --max-length 1 --overflow drop-head")
    let result = try host.sh("workq declare q --max-length 1 --recreate --force")
    #expect(result.output.hasPrefix("q: recreated, 1 waiting"), "\(result.output)")
    try host.sh("workq declare q --max-length 1 --overflow reject-publish")
    if isQuorum { try host.sh("workq declare q --max-length 1 --type quorum") }
  }
}
