import Foundation
import TestSupport
import Testing

/// Runs the recipe "Change a queue", and the `ReleasedScripts`, on a classic queue with a task in each state.
@Suite(.live) struct ConversionTests {
  private static let preparation = """
    workq declare invoices --type classic
    workq publish -q invoices a
    workq work invoices --count 1 --max-attempts 1 -- false || true
    for task in b c; do workq publish -q invoices $task; done
    workq work invoices --count 2 --retry-delay 1h -- false
    workq retry invoices --now --grep b
    workq publish -q invoices d
    workq publish -q invoices --delay 1h e
    """

  /// Fails unless the conversion is complete, and prints each task's body, state and attempts.
  private static let inspection = #"""
    workq declare invoices -v --check 2>&1 | grep 'is quorum' >&2
    if workq declare --check invoices.converting; then exit 1; fi
    workq peek invoices --all --count all --retry-delay 1h --delay 1h --json |
      jq -r '"\(.body) \(.delivery.state) \(.delivery.attempt // 0)"' | sort
    """#

  private static let safeQuorum = "--type quorum --delivery-limit 1000000000 --overflow reject-publish"

  private static let tasks = ["a parked 1", "b waiting 1", "c scheduled 1", "d waiting 0", "e delayed 0"]

  private static let move = """
    workq declare invoices.converting --type quorum
    workq move invoices invoices.converting --keep-attempts
    """

  /// The steps that an interrupted run has done, if any.
  private static let earlierRuns: [String] = [
    "", "\(move) --count 1", "\(move); workq purge invoices --delete --force",
    "\(move); workq purge invoices --delete --force; workq declare invoices --type quorum",
  ]

  private static func recipe() throws -> Example.Step {
    let steps: [Example.Step] = Example.inMarkdown.flatMap(\.steps)
    let step = try #require(steps.first { $0.command.hasPrefix("workq pause invoices -- workq declare") })
    // The recipe says what to add on old brokers.
    return try Broker.shared.defaultWorkQueueType == "quorum"
      ? step : .init(command: step.command + " --type quorum")
  }

  @Test(.slow, .everyVersion, arguments: earlierRuns, [false, true])
  func `the recipe keeps all tasks and attempts, also when it is run again`(
    earlierRun: String, isScript: Bool
  )
    throws
  {
    let recipe = isScript ? Example.Step(command: ReleasedScripts.toQuorum) : try Self.recipe()
    // `pause` refuses a missing queue, so the recipe says to run its command alone then.
    let lacksQueue = !isScript && earlierRun.hasSuffix("--delete --force")
    let firstRun = lacksQueue ? Example.Step(command: recipe.command.replacing(#/.* -- /#, with: "")) : recipe
    let inspection = Example.Step(command: Self.inspection)
    let earlierRun = earlierRun.replacing(
      "invoices --type quorum", with: isScript ? "invoices --type quorum" : "invoices \(Self.safeQuorum)")
    let example = Example(
      place: "docs/recipes.md", preparation: "\(Self.preparation)\n\(earlierRun)",
      steps: [firstRun, inspection, recipe, inspection])
    let host = try VirtualHost.take()
    let (result, outputs) = try example.run(at: host.url)
    try #require(result.status == 0, "\(result.error)\(outputs.flatMap(\.stderr).joined(separator: "\n"))")
    #expect(outputs[1].stdout == Self.tasks)
    #expect(outputs[3].stdout == Self.tasks)
    try host.giveBack()
  }

  @Test func `the script creates no queue for a misspelt name`() throws {
    let misspelt = ReleasedScripts.toQuorum + " || echo $?"
    let host = try VirtualHost.take()
    let (_, outputs) = try Example(place: "", preparation: "", steps: [.init(command: misspelt)]).run(
      at: host.url)
    #expect(outputs[0].stdout == ["78"])
    try expect(Broker.shared.queueTypes(in: host.name), equals: [:])
    try host.giveBack()
  }

  @Test(.slow) func `the conversion can be repeated after a mistyped option`() throws {
    let recipe = ReleasedScripts.toQuorum
    let outputs = try Self.run(["\(recipe) --dead-leter || echo $?", recipe, Self.inspection])
    Self.expectFailure(of: outputs[0], status: 64, reason: "--dead-leter")
    #expect(outputs[2].stdout == Self.tasks)
  }

  @Test(.slow) func `a change of a quorum queue explains each failure, and then keeps all tasks`() throws {
    let change = ReleasedScripts.changeQuorum
    let recipe = ReleasedScripts.toQuorum
    let inspection = "workq declare invoices --type quorum --dead-letter >&2\n\(Self.inspection)"
    let outputs = try Self.run([
      recipe, Self.besideWorker(change), "sh change-quorum invoices --dead-leter || echo $?", change,
      inspection,
    ])
    Self.expectFailure(of: outputs[1], status: 75, reason: "stop its workers")
    Self.expectFailure(of: outputs[2], status: 64, reason: "--dead-leter")
    #expect(outputs[3].stdout.last == "workq: the type of 'invoices' is quorum")
    #expect(outputs[4].stdout == Self.tasks)
  }

  @Test(.slow) func `the released lines for a quorum queue stop beside a worker, and then keep all tasks`()
    throws
  {
    let change = ReleasedScripts.linesForQuorumQueue
    let inspection = "workq declare invoices \(Self.safeQuorum) --dead-letter >&2\n\(Self.inspection)"
    let outputs = try Self.run([Self.recipe().command, Self.besideWorker(change), change, inspection])
    #expect(outputs[1].stdout.last == "1")
    #expect(outputs[3].stdout == Self.tasks)
  }

  /// Returns a script that runs a command beside a busy worker, and prints the command's exit code if it fails.
  private static func besideWorker(_ command: String) -> String {
    """
    workq work invoices --quiet --grace 0 -- sh -c 'touch started; exec sleep 600' & worker=$!
    until [ -e started ]; do kill -0 $worker; sleep 0.1; done
    \(command) || echo $?
    kill $worker; wait
    """
  }

  private typealias Output = (stdout: [String], stderr: [String])

  /// Runs the preparation and the commands in one shell, which must succeed, and returns each command's output.
  private static func run(_ commands: [String]) throws -> [Output] {
    let example = Example(
      place: "", preparation: preparation, steps: commands.map { Example.Step(command: $0) })
    let host = try VirtualHost.take()
    let (result, outputs) = try example.run(at: host.url)
    try #require(result.status == 0, "\(result.error)\(outputs)")
    try host.giveBack()
    return outputs
  }

  /// Expects that a script, followed by `|| echo $?`, has said why it failed and how to continue.
  private static func expectFailure(of output: Output, status: Int, reason: String) {
    let messages = output.stderr.joined(separator: "\n")
    #expect(output.stdout.last == String(status), "\(messages)")
    #expect(messages.contains(reason))
    #expect(messages.contains("run the script again. Tasks may wait in invoices.converting."))
  }
}
