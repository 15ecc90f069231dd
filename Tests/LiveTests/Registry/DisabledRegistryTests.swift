import TestSupport
import Testing

/// The subcommands with `WORKQ_QUEUE_LIST=off`, as on a broker that does not support streams.
@Suite(.live) final class DisabledRegistryTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func workq(_ line: String, list: String = "off") -> Program {
    var program = Program.workq(line.split(separator: " ").map(String.init)).at(host.broker)
    program.environment["WORKQ_QUEUE_LIST"] = list
    return program
  }

  @Test func `no subcommand creates the stream, asks for it, or misses it`() throws {
    let lines = [
      ("declare mail --dead-letter", 0), ("publish -q pictures a", 0),
      ("work pictures --drain --wait-for-retries --max-attempts 2 --retry-delay 1500ms -- false", 1),
      ("wait pictures", 1), ("status pictures", 0), ("status --all-queues", 0), ("failed --all-queues", 0),
      ("failed pictures", 0), ("retry pictures", 0), ("retry --all-queues", 0), ("wait mail", 0),
      ("purge --force --delete --all pictures", 0),
    ]
    for (line, status) in lines {
      let result = try workq(line).run()
      #expect(Int(result.status) == status, "\(line): \(result.error)")
      #expect(!result.error.contains("list of queues"), "\(line): \(result.error)")
    }
    try expect(Broker.shared.queueTypes(in: host.name)["workq.queues"], equals: nil)
    try expect(host.logLines(with: "workq.queues"), equals: [])
  }

  @Test func `a list that exists is neither read nor written`() throws {
    try workq("declare listed", list: "on").succeed()
    try workq("declare unlisted").succeed()
    try #expect(!workq("status --all-queues").succeed().output.contains("listed"))
    let rows = try workq("status --all-queues", list: "").succeed().outputLines.dropFirst()
    #expect(rows.map { $0.prefix { $0 != " " } } == ["listed"])
  }

  @Test func `another value is a usage error`() throws {
    let result = try workq("declare mail", list: "no").run()
    #expect(result.status == 64)
    #expect(result.error == "workq: WORKQ_QUEUE_LIST: invalid value 'no' (use on or off)\n")
  }
}
