internal import AMQP
internal import WorkQueue

/// Prints the events of `workq wait`.
final class WaitReport {
  private let output: OutputSettings
  private let console: Console
  /// The counts of each queue that `--json` has printed last.
  private var printedCounts: [String: [Int]] = [:]

  init(output: OutputSettings) {
    self.output = output
    console = output.console
  }

  func report(_ event: QueueWaiter.Event) {
    switch event {
    case .counted(let workloads):
      if output.isJSON { workloads.forEach(printIfChanged) }
      guard output.showsProgress else { return }
      ProgressLine.draw(Self.progressText(for: workloads))
    case .outage(let event):
      event.report(to: console)
    case .stalled(let stall):
      console.warning(stall.message())
    case .doubt(let doubt):
      console.warning("\(Self.description(of: doubt)), so workq may miss tasks")
    case .uncountable(let error):
      console.warning("\(error.fullDescription); still waiting")
    case .alarm(let reason):
      console.warning(
        "the broker blocks publishers (\(ResourceAlarm.description(of: reason))), so not all workers can answer; "
          + "still waiting")
    case .brokerRetries(let queue):
      // The exit code may be 0 although a retry is still to run, so `--quiet` must not hide this.
      console.alwaysWarn(
        "workers of '\(queue)' use --retry-by broker, whose retries workq cannot see "
          + "(to wait for them, too, use publish --wait)")
    }
  }

  private func printIfChanged(_ workload: Workload) {
    let counts = [workload.waitingCount, workload.runningCount, workload.scheduledCount]
    let previousCounts = printedCounts.updateValue(counts, forKey: workload.workQueue)
    guard counts != previousCounts else { return }
    console.print([
      .event: "waiting", .queue: workload.workQueue, .waiting: workload.waitingCount,
      .running: workload.runningCount, .scheduled: workload.scheduledCount, .time: WallClock.iso8601,
    ])
  }

  /// Returns the text of the progress line, such as "left: 120 waiting, 4 running, 2 scheduled".
  static func progressText(for workloads: [Workload]) -> String {
    let busyWorkloads = workloads.filter(\.hasTasks)
    guard !busyWorkloads.isEmpty else { return "no task in sight; counting again" }
    guard workloads.count > 1 else { return "left: \(counts(of: workloads[0]))" }
    return busyWorkloads.map { "\(Quoted.escaped($0.workQueue)): \(counts(of: $0))" }.joined(separator: "; ")
  }

  /// Returns the counts of a workload that are not zero, such as "120 waiting, 4 running".
  static func counts(of workload: Workload) -> String {
    let counts: [(count: Int, label: String)] = [
      (workload.waitingCount, "waiting"), (workload.runningCount, "running"),
      (workload.scheduledCount, "scheduled"),
    ]
    return counts.filter { $0.count > 0 }.map { "\(NumberFormat.grouped($0.count)) \($0.label)" }
      .joined(separator: ", ")
  }

  static func description(of doubt: WaitDoubt) -> String {
    switch doubt {
    case .silentConsumers(let count, let queue):
      let subject = count == 1 ? "1 consumer of '\(queue)' does" : "\(count) consumers of '\(queue)' do"
      return "\(subject) not answer, such as another program or a worker with --no-control"
    case .unreadable(let error):
      return error.fullDescription
    }
  }
}
