/// The policies of a hosted broker, under which no task may be lost.
extension RandomStory {
  /// Adds a delivery limit, and with `limitingLengths` also length limits to a story that has a worker.
  mutating func addPolicies(limitingLengths: Bool) {
    let limitsDeliveries: Bool = random.roll(0.3)
    if limitsDeliveries {
      let limit: Int = random.pick([5, 5, 5, 6, 10])
      for queue in queues + failedQueues { add(.zero, .limitDeliveries(queue, limit: limit)) }
    }
    guard limitingLengths, hasWorker else { return }
    let limitsLengths: Bool = random.roll(0.3)
    if limitsLengths { addLengthLimits() }
    // Few other stories have a poison message, which is what brings a task to a limit.
    if limitsDeliveries || limitsLengths, random.roll(0.2) { addPoisonMessage(id: nextTaskID) }
  }

  private mutating func addLengthLimits() {
    let limit: Int = random.pick([0, 1, 5])
    let start: Time = random.roll(0.5) ? .zero : nextEventTime()
    let duration: Time = nextDuration(10, 900)
    var names: [String] = failedQueues
    if random.roll(0.5) { names += queues.filter(isDefaultQueue) }
    if random.roll(0.3) { names += queues.map { "\($0).retry.10000ms" } }
    for name in names { add(start, .limitLength(name, limit: limit, duration: duration)) }
  }

  private var hasWorker: Bool {
    story.events.contains { if case .run("worker", _, _, _) = $0.action { true } else { false } }
  }

  private var failedQueues: [String] { queues.map { "\($0).failed" } }

  /// Returns whether a work queue refuses tasks at a length limit; any other work queue drops its oldest task by design.
  func isDefaultQueue(_ name: String) -> Bool {
    guard !story.conditions.version.hasPrefix("3.") else { return false }
    return !story.events.contains {
      if case .queue(name, let type) = $0.action { type != "default" } else { false }
    }
  }
}
