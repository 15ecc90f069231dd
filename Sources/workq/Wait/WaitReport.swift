internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Prints the events of `workq wait`.
final class WaitReport {
  private let output: OutputSettings
  private var console: Console { output.console }
  /// The counts of each queue that `--json` has printed last.
  private var printedCounts: [String: [Int]] = [:]
  /// The highest number of remaining tasks so far, and when it was first counted; the time left is estimated from there.
  private var peak: (count: Int, time: Instant) = (0, .past)

  init(output: OutputSettings) {
    self.output = output
  }

  func report(_ event: QueueWaiter.Event) {
    switch event {
    case .counted(let workloads):
      if output.isJSON { workloads.forEach(printIfChanged) }
      guard output.showsProgress else { return }
      let remainingCount = workloads.reduce(0) { $0 + $1.remainingCount }
      recordPeak(remainingCount: remainingCount, at: .now)
      let timeLeft = estimateTimeLeft(remainingCount: remainingCount, at: .now)
      ProgressLine.draw(Self.progressText(for: workloads, timeLeft: timeLeft))
    case .outage(let event):
      event.report(to: console)
    case .stalled(let stall):
      console.warning(stall.message())
    case .conversion(let conversion) where conversion.isUnidentified:
      // The exit code may be 0 although tasks are left, so `--quiet` must not hide this.
      console.alwaysWarn(conversion.message)
    case .conversion(let conversion), .doubt(.interruptedConversion(let conversion)):
      console.warning("\(conversion.message); still waiting")
    case .doubt(let doubt):
      console.warning("\(Self.description(of: doubt)), so workq may miss tasks")
    case .uncountable(let error):
      console.warning("\(error.fullDescription); still waiting")
    case .alarm(let reason):
      console.warning(
        "the broker blocks publishers (\(ResourceAlarm.description(of: reason))), so not all workers can answer; "
          + "still waiting")
    case .hiddenRetries(let duration):
      console.warning("\(HiddenRetries.message(waitingFor: duration)) (to skip that, use --force)")
    case .reader(let queue):
      console.warning("\(Self.readerText(for: queue)); still waiting (to ignore that, use --force)")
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

  /// Makes a count the start of the estimate if it is the highest so far.
  func recordPeak(remainingCount: Int, at now: Instant) {
    if remainingCount > peak.count { peak = (count: remainingCount, time: now) }
  }

  /// Returns how long the remaining tasks take at the average rate so far; nil until one has ended.
  ///
  /// The rate of the last seconds would say nothing about tasks of an hour.
  func estimateTimeLeft(remainingCount: Int, at now: Instant) -> Duration? {
    let endedCount = peak.count - remainingCount
    return endedCount > 0 ? (now - peak.time) * (Double(remainingCount) / Double(endedCount)) : nil
  }

  /// Returns the text of the progress line, such as "left: 120 waiting, 4 running, 2 scheduled; 3 parked; about 12 min".
  static func progressText(for workloads: [Workload], timeLeft: Duration?) -> String {
    let busyWorkloads = workloads.filter(\.hasTasks)
    guard !busyWorkloads.isEmpty else { return "no task in sight; counting again" }
    let remainders = busyWorkloads.map {
      "\(workloads.count > 1 ? Quoted.escaped($0.workQueue) : "left"): \(counts(of: $0))"
    }
    // The rate so far says nothing about when a scheduled task is due.
    let hasOnlyScheduledTasks = busyWorkloads.allSatisfy { $0.remainingCount == $0.scheduledCount }
    let estimate = hasOnlyScheduledTasks ? nil : timeLeft.map { "about \($0.formatted)" }
    let otherParts = [parkedText(for: workloads), estimate]
    return (remainders + otherParts.compactMap(\.self)).joined(separator: "; ")
  }

  /// Returns a text such as "3 parked"; nil if the failed queues are empty.
  private static func parkedText(for workloads: [Workload]) -> String? {
    var countsByQueue: [String: Int] = [:]
    for snapshot in workloads.flatMap(\.snapshots.related) where snapshot.member.role == .failed {
      if let count = snapshot.status?.readyCount, count > 0 {
        countsByQueue[snapshot.member.name] = Int(count)
      }
    }
    guard !countsByQueue.isEmpty else { return nil }
    // A failed queue with another name than `QUEUE.failed` may also have the tasks of other queues.
    let ownFailedQueues = workloads.map { RelatedQueueNames(of: $0.workQueue).failedQueue }
    let isExact = Set(countsByQueue.keys).isSubset(of: ownFailedQueues)
    return "\(isExact ? "" : "up to ")\(NumberFormat.grouped(countsByQueue.values.reduce(0, +))) parked"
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

  static func readerText(for queue: String) -> String {
    "another command is reading '\(queue)', and may hold its tasks"
  }

  static func description(of doubt: WaitDoubt) -> String {
    switch doubt {
    case .silentConsumers(let count, let queue):
      let subject = count == 1 ? "1 consumer of '\(queue)' does" : "\(count) consumers of '\(queue)' do"
      return "\(subject) not answer, \(QueueWorkers.causesOfSilence)"
    case .unreadable(let error):
      return error.fullDescription
    case .interruptedConversion(let conversion):
      return conversion.message
    }
  }
}
