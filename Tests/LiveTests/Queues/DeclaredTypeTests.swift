import TestSupport
import Testing

/// Tests what `declare` says about a queue's type, which decides whether tasks survive a power cut.
@Suite(.live, .everyVersion) struct DeclaredTypeTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  @Test func `--verbose says the type of each queue, and needs no permission for that`() throws {
    let result = try host.sh(
      "workq declare safe --type quorum; workq declare plain --type classic; workq declare -v plain safe")
    #expect(result.error.contains("the type of 'plain' is classic\n"))
    #expect(result.error.contains("the type of 'safe' is quorum\n"))
    try host.withUser(configure: ".*", write: "^$", read: "^$") { user in
      let refused = try host.sh("workq declare -v plain safe", as: user)
      #expect(refused.error.contains("the type of 'safe' is unknown"))
    }
  }

  @Test func `the refusal of --type quorum names the option that converts a queue`() throws {
    try host.sh("workq declare q --type classic")
    let result = try host.workq("declare", "q", "--type", "quorum").run()
    #expect(result.status == 78)
    #expect(result.error.contains("(to change it, add --recreate; "))
    let untyped = try host.workq("declare", "q", "--dead-letter").run().error
    #expect(untyped.contains("add --recreate, and to keep its type, --type classic; "), "\(untyped)")
  }
}
