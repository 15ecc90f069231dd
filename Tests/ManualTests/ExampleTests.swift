import Foundation
import TestSupport
import Testing

/// Runs the examples in the manual and README.md.
@Suite(.live) struct ExampleTests {
  @Test(.slow, arguments: Example.all)
  func `an example succeeds and prints the output that it shows`(example: Example) throws {
    try check(example, in: VirtualHost.take())
  }

  /// Quorum queues differ most from classic ones on RabbitMQ 4.0 to 4.2, where every requeue counts towards a default limit.
  @Test(
    .slow, .everyVersion,
    .enabled(if: try Broker.shared.version == RabbitMQVersion(4, 0), "RabbitMQ 4.0 runs it"),
    arguments: Example.all + [typeOfNewQueue])
  func `an example does the same on quorum queues`(example: Example) throws {
    try check(example, in: VirtualHost.take(hasQuorumDefault: true))
  }

  /// Shows that the other examples get quorum queues.
  private static let typeOfNewQueue = Example(
    place: "the type of a new queue", preparation: "workq publish a",
    steps: [
      Example.Step(command: "workq declare -v --check 2>&1 | grep -o 'is quorum'", shown: ["is quorum"])
    ])

  private func check(_ example: Example, in host: VirtualHost) throws {
    let (result, outputs) = try example.run(at: host.url)
    // The virtual host of a failed example is not reused, because the example's programs may still be running.
    if result.status == 0 { try host.giveBack() }
    #expect(result.status == 0, "\(result.error)\(outputs.flatMap(\.stderr).joined(separator: "\n"))")
    guard !example.showsTerminal else { return }
    for (step, output) in zip(example.steps, outputs) where !step.shown.isEmpty {
      let (printed, messages) = Self.split(step.shown)
      let (errors, said) = Self.split(output.stderr)
      // An example may either show the stderr of other programs, without blank lines, or leave it out.
      let all = errors.filter { !$0.isEmpty } + output.stdout
      let isSame = Self.agree(printed, output.stdout) || Self.agree(printed, all)
      #expect(isSame, "'\(step.command)' shows \(printed), printed \(output)")
      guard !messages.isEmpty else { continue }
      #expect(Self.agree(messages, said), "'\(step.command)' shows \(messages), said \(said)")
    }
  }

  /// Only examples that name the same queue are run, because the others cannot interfere with each other.
  @Test(.long)
  func `the examples of README and docs succeed one after the other on the same broker`() throws {
    let queues = Example.inMarkdown.map(\.queues)
    let shared = queues.joined().filter { name in queues.count { $0.contains(name) } > 1 }
    try #require(!shared.isEmpty)
    let host = try VirtualHost.take()
    for example in Example.inMarkdown where !example.queues.isDisjoint(with: shared) {
      let (result, outputs) = try example.run(at: host.url)
      #expect(result.status == 0, "\(example.place): \(outputs.flatMap(\.stderr).joined(separator: "\n"))")
    }
  }

  /// Runs the README's overview beside a file of the reader, and returns the stdout of its lines, and then of `ls`.
  private func runOverview(after preparation: String) throws -> [[String]] {
    let block = try #require(Example.shown(marked: "overview").first)
    let example = Example(
      place: block.place, preparation: "touch own.log; \(preparation)",
      steps: (block.lines + ["ls"]).map { Example.Step(command: $0) })
    #expect(Example.all.allSatisfy { $0.queues.isDisjoint(with: example.queues) })
    let host = try VirtualHost.take()
    let (result, outputs) = try example.run(at: host.url)
    try host.giveBack()
    try #require(result.status == 0, "\(outputs.flatMap(\.stderr))")
    return outputs.map(\.stdout)
  }

  @Test func `the overview of the README succeeds as it is pasted, and changes no file`() throws {
    let outputs = try runOverview(after: "")
    #expect(outputs[1].contains { $0.wholeMatch(of: #/[0-9a-f]{64}  /bin/sh/#) != nil }, "\(outputs[1])")
    #expect(outputs[4] == ["own.log"])
  }

  @Test func `the overview of the README runs a list, shows the failed task, and retries it`() throws {
    // A reader's shell continues after an error.
    let outputs = try runOverview(after: "workq publish -q sums missing; set +e")
    #expect(outputs[2].joined().contains("missing"), "\(outputs[2])")
    #expect(outputs[3] == ["sums.failed -> sums: 1 moved"])
  }

  @Test func `the first example of the README that is run is the tutorial`() throws {
    let tutorial = try #require(Example.inMarkdown.first { $0.place.hasPrefix("README.md:") })
    let commands = tutorial.steps.map(\.command).joined(separator: "\n")
    #expect(
      commands.contains(#/(?s)workq declare.*workq publish .*\.\..*workq work --prefetch.*workq purge/#))
  }

  @Test func `every example with a prompt is marked to be run`() throws {
    for (name, lines) in ManualPage.all.map({ ($0.name, $0.lines) }) + Example.markdown {
      for index in lines.indices.dropFirst(2) where lines[index].hasPrefix("$ ") {
        let isFirst = lines[index - 1].hasPrefix(".Bd ") || lines[index - 1].hasPrefix("```")
        let isMarked = lines[index - 2].hasPrefix(#".\" run"#) || lines[index - 2].hasPrefix("<!-- run")
        #expect(!isFirst || isMarked, "\(name):\(index + 1)")
      }
    }
  }

  /// A reader who types the visible commands must get the same result, but has the default retries.
  @Test func `no example changes the retries where the reader cannot see it`() {
    for example in Example.all {
      #expect(!example.preparation.contains(/--(max-attempts|on-failure|on-exit|retry-)/), "\(example.place)")
    }
  }

  /// With `--drain` alone, a worker exits with 0 although every task has failed once.
  @Test func `no recipe, and no line for cron in the help, exits with 0 after a failed task`() throws {
    let recipes = Example.all.filter { $0.place.hasPrefix("docs/recipes.md:") }.flatMap(\.steps).map(
      \.command)
    let help = try Program.workq("work", "-h").succeed().outputLines.filter { $0.hasPrefix("$ ") }
    let lines = (recipes + help).flatMap { $0.split(separator: "\n") }.filter { $0.contains(" --drain") }
    try #require(lines.count > 10)
    for line in lines { #expect(line.contains(#/--wait-for-retries|--max-attempts 1 /#), "\(line)") }
  }

  @Test func `every man page, and README, has an example that is marked to be run`() {
    for page in ManualPage.all {
      #expect(Example.inPages.contains { $0.place.hasPrefix("\(page.name):") }, "\(page.name)")
      // A mark without a block after it would be ignored.
      let marks = page.lines.filter { $0.hasPrefix(#".\" run"#) }
      #expect(marks.count == Example.inPages.count { $0.place.hasPrefix("\(page.name):") }, "\(page.name)")
    }
    for name in ["README.md", "docs/recipes.md"] {
      #expect(Example.inMarkdown.contains { $0.place.hasPrefix("\(name):") }, "\(name)")
    }
  }

  @Test(arguments: [
    (["a"], ["a"], true), (["a"], ["b"], false), (["a"], ["a", "a"], false), (["a ... c"], ["a b c"], true),
    (["a ... c"], ["a b d"], false), (["...c"], ["c"], true), (["dots..."], ["dots..."], true),
    (["a...b...c"], ["a-b-c"], true), (["a...b...c"], ["a-c"], false), (["ab...bc"], ["abc"], false),
    (["at 2026-12-21T17:16:51Z"], ["at 2027-01-02T03:04:05Z"], true), (["2026-12-21"], ["2026-12-22"], false),
  ])
  func `three dots match any text within a line, and a time any time`(
    shown: [String], printed: [String], isSame: Bool
  ) {
    #expect(Self.agree(shown, printed) == isSame)
  }

  /// Separates a command's output to stdout from the program's own messages to stderr.
  private static func split(_ lines: [String]) -> (others: [String], messages: [String]) {
    (lines.filter { !$0.hasPrefix("workq: ") }, lines.filter { $0.hasPrefix("workq: ") })
  }

  private static func agree(_ shown: [String], _ printed: [String]) -> Bool {
    shown.count == printed.count && zip(shown, printed).allSatisfy { fits($0, $1) }
  }

  private static func timeless(_ line: String) -> String {
    line.replacing(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/, with: "TIME")
  }

  private static func fits(_ pattern: String, _ line: String) -> Bool {
    let pattern = timeless(pattern)
    let line = timeless(line)
    let pieces = pattern.split(separator: "...", omittingEmptySubsequences: false)
    guard let first = pieces.first, let last = pieces.last, pieces.count > 1 else { return pattern == line }
    guard line.hasPrefix(first), line.dropFirst(first.count).hasSuffix(last) else { return false }
    var rest = line.dropFirst(first.count).dropLast(last.count)
    for piece in pieces.dropFirst().dropLast() {
      guard let range = rest.firstRange(of: piece) else { return false }
      rest = rest[range.upperBound...]
    }
    return true
  }
}
