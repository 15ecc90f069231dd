import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue
@testable import workq

@Suite(.units) struct RunVerdictTests {
  /// One thing that a worker of the queue `q` can have found at its exit.
  enum Fact: Sendable {
    case emptyQueues, idleTimeout, timeUp, signal
    case done, parked, abandoned, incompleteFile
    case ownRetry, brokerRetry, overdueRetry, unattendedRetry, attendedRetry
    case missingRetry, oldConnection, lastingOldConnection
    case reader, strandedTasks, backlog, uncountedBacklog

    func apply(to findings: inout RunFindings) {
      switch self {
      case .emptyQueues: findings.ending = .emptyQueues
      case .idleTimeout: findings.ending = .idleTimeout
      case .timeUp: findings.ending = .timeUp
      case .signal: findings.reason = .signal(15)
      case .done: findings.counts.increment(.done)
      case .parked: findings.counts.increment(.parked)
      case .abandoned: findings.counts.abandonedBeforeRunCount = 1
      case .incompleteFile: findings.counts.incompleteFileCount = 1
      case .ownRetry: findings.counts.scheduledRetryCount = 1
      case .brokerRetry: findings.brokerRetryCount = 1
      case .overdueRetry: findings.overdueRetries = ["q": 1]
      case .unattendedRetry, .attendedRetry:
        findings.countedRetries = [
          CountedRetries(queue: "q", count: 2, hasOtherConsumer: self == .attendedRetry)
        ]
      case .missingRetry: findings.missingRetryCount = 1
      case .oldConnection: findings.queuesWithOldConnection = ["q"]
      case .lastingOldConnection: findings.reason = .countTimedOut(.oldConnection(queue: "q"))
      case .reader: findings.reason = .countTimedOut(.reader(queue: "q"))
      case .strandedTasks: findings.placesOfStrandedTasks = ["see 'q.converting'"]
      case .backlog:
        let status = Queue.Status(name: "q", readyCount: 7, consumerCount: 0)
        let member = QueueFamily.Member(name: "q", role: .work)
        findings.queuesAtTimeUp = [FamilySnapshot(work: QueueSnapshot(member: member, status: status))]
      case .uncountedBacklog: findings.queuesAtTimeUp = nil
      }
    }
  }

  private func verdict(_ arguments: String, _ facts: [Fact], isAtTerminal: Bool = false) throws -> RunVerdict
  {
    let settings = try CommandLines.settings(
      "work \(arguments) -- true".split(separator: " ").map(String.init))
    var options = settings.work.worker
    options.queues = ["q"]
    var findings = RunFindings(reason: .limitReached, counts: TaskCounts())
    for fact in facts { fact.apply(to: &findings) }
    return RunVerdict(findings: findings, options: options, settings: settings, isAtTerminal: isAtTerminal)
  }

  private static let waiting = "--drain --wait-for-retries"

  /// The options, the findings, the exit code, and a part of the last line, which is empty if there is no such line.
  private static let cases: [(String, [Fact], Int32, String)] = [
    ("", [.parked, .ownRetry, .signal], 0, ""),
    ("--drain", [.done, .emptyQueues], 0, ""),
    ("--drain", [.parked, .ownRetry, .strandedTasks, .emptyQueues], 1, "1 parked in 'q.failed'"),
    ("--drain", [.abandoned, .emptyQueues], 1, "requeued 1 task without a run"),
    ("--count 1", [.abandoned], 0, "requeued 1 task without a run"),
    ("--drain", [.incompleteFile, .ownRetry, .emptyQueues], 73, "1 file of --output-dir is incomplete"),
    // The worker's own retries.
    ("--drain", [.ownRetry, .emptyQueues], 75, "1 task failed, and is scheduled for retry"),
    ("--drain --fail-on-retry", [.ownRetry, .emptyQueues], 1, "1 scheduled for retry"),
    ("--drain --idle-timeout 1s", [.ownRetry, .idleTimeout], 75, "instead of --idle-timeout"),
    ("--drain --retry-by broker", [.brokerRetry, .emptyQueues], 75, "left to the broker"),
    ("--drain --max-time 1s", [.ownRetry, .timeUp], 0, ""),
    ("--drain --count 1", [.ownRetry], 0, ""),
    ("--idle-timeout 1s", [.ownRetry, .idleTimeout], 0, ""),
    ("\(waiting) --idle-timeout 1s", [.ownRetry, .idleTimeout], 0, ""),
    ("--max-time 1s", [.overdueRetry, .timeUp], 0, ""),
    ("--max-time 1s --fail-on-retry", [.overdueRetry, .timeUp], 1, "its retry may still be waiting"),
    // What a drain that is alone has left with the broker.
    ("--drain", [.missingRetry, .emptyQueues], 75, "its retry has not come back"),
    ("--drain --fail-on-retry", [.missingRetry, .emptyQueues], 1, "its retry has not come back"),
    ("--drain --idle-timeout 1s", [.missingRetry, .idleTimeout], 75, "its retry has not come back"),
    (waiting, [.missingRetry, .emptyQueues], 75, "was purged or has expired"),
    ("\(waiting) --idle-timeout 1s", [.missingRetry, .idleTimeout], 0, "its retry has not come back"),
    ("\(waiting) --max-time 1s", [.missingRetry, .timeUp], 0, "its retry has not come back"),
    ("\(waiting) --max-time 1s --fail-on-retry", [.missingRetry, .timeUp], 1, "its retry has not come back"),
    ("--drain", [.oldConnection, .lastingOldConnection], 75, "old connection to 'q' after 3 min"),
    ("--drain", [.parked, .oldConnection, .lastingOldConnection], 1, "1 parked"),
    ("--drain --max-time 1s", [.oldConnection, .timeUp], 0, "old connection to 'q'"),
    ("--drain --idle-timeout 1s", [.oldConnection, .idleTimeout], 0, "old connection to 'q'"),
    // The retries of other runs.
    ("--drain", [.unattendedRetry, .emptyQueues], 75, "and no other worker is consuming"),
    ("--drain --fail-on-retry", [.unattendedRetry, .emptyQueues], 1, "and no other worker is consuming"),
    ("--drain", [.done, .attendedRetry, .emptyQueues], 0, ""),
    (waiting, [.done, .attendedRetry, .emptyQueues], 0, "2 tasks of 'q' are scheduled for retry"),
    (
      "\(waiting) --idle-timeout 1s", [.unattendedRetry, .idleTimeout], 0, "no task waits in 'q', but 2 tasks"
    ),
    // Tasks that no count shows, or that the drain had no time for.
    (waiting, [.reader], 75, "another command has been reading 'q'"),
    (waiting, [.strandedTasks, .emptyQueues], 75, "tasks may be left: see 'q.converting'"),
    ("--drain --max-time 1s", [.backlog, .timeUp], 0, "has ended the drain, with 7 tasks waiting in 'q'"),
    ("--drain --max-time 1s", [.uncountedBacklog, .timeUp], 0, "an unknown number of tasks"),
  ]

  @Test(arguments: cases)
  func `turns the findings into an exit code and a last line`(
    arguments: String, facts: [Fact], exitCode: Int32, text: String
  ) throws {
    let verdict = try verdict(arguments, facts)
    let lastLine = verdict.failure?.message ?? verdict.warning ?? verdict.notes.last ?? ""
    #expect(verdict.failure?.exitCode ?? 0 == exitCode)
    #expect(text.isEmpty ? lastLine.isEmpty : lastLine.contains(text), "\(lastLine)")
  }

  @Test(arguments: [true, false])
  func `an empty drain names another worker's retries only to a person`(isAtTerminal: Bool) throws {
    let notes = try verdict("--drain", [.attendedRetry, .emptyQueues], isAtTerminal: isAtTerminal).notes
    #expect(notes.count == (isAtTerminal ? 1 : 0))
  }

  @Test(arguments: [[], [.done]] as [[Fact]])
  func `--quiet hides the retries of other runs only after an empty drain`(facts: [Fact]) throws {
    try expect(verdict("--drain", facts + [.unattendedRetry]).failure?.obeysQuiet, equals: facts.isEmpty)
  }
}
