import TestSupport
import Testing

/// Tests the messages about a spool that a command line has missed.
@Suite(.live) struct MisplacedSpoolTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  @Test func `--flush-spool tells only a person of another broker's spool, and does not send it`() throws {
    let state = try ScratchDirectory.inMemory()
    try host.sh(
      "XDG_STATE_HOME=\(state.path) workq publish --spool -q q --url amqp://127.0.0.1:1/my_typo monday")
    var flush = host.workq("publish", "--flush-spool")
    flush.environment["XDG_STATE_HOME"] = state.path
    try expect(flush.succeed().error, equals: "")
    let screen = try flush.inTerminal().succeed().output
    try #expect(!exists("q", at: host.broker))
    let advice = try #require(
      screen.firstMatch(of: /127.0.0.1:1\/my_typo \(if that address was a mistake: (.*)\)/))
    try host.sh(String(advice.1))
    try expect(drain("q", at: host.broker).map(\.text), equals: ["monday"])
    try #expect(!flush.inTerminal().succeed().output.contains("mistake"))
  }

  @Test(arguments: [
    ("/var/spool/workq", true), ("state/workq/spool/", true), ("used", true), ("/var/spool/mail", false),
    ("data", false),
  ])
  func `under cron, only a spool after --spool gets a warning`(word: String, isWarned: Bool) throws {
    let result = try host.sh(
      """
      export XDG_STATE_HOME=$PWD; mkdir data; touch data/lock data/table
      workq publish --spool=used --url amqp://127.0.0.1:1 old
      echo data | workq publish --quiet --spool \(word)
      """)
    #expect(result.error.contains("--spool=\(word)") == isWarned, "\(result.error)")
  }
}
