internal import WorkQueue

// The messages that `publish --wait` and `workq wait` share.

extension Stall {
  /// Says why the tasks make no progress, and what helps; with `isNextQueue`, `--then` has put them into the queue.
  func message(isNextQueue: Bool = false) -> String {
    let name = Quoted.shellWord(queue)
    switch cause {
    case .noWorker:
      let subject = isNextQueue ? "--then has put the output into '\(queue)', which" : "'\(queue)'"
      return "\(subject) has no worker (to start one: workq work -q \(name) -- COMMAND)"
    case .paused:
      return "'\(queue)' is paused (its workers resume when 'workq pause' ends; their logs say who runs it)"
    case .busyWithOtherQueue:
      return "the workers of '\(queue)' are busy with '\(otherQueue ?? "")' "
        + "(to give '\(queue)' a worker of its own: workq work -q \(name) -- COMMAND)"
    case .notConsumed:
      return
        "the workers of '\(queue)' take no tasks from it at the moment, because of another queue or after "
        + "failures (see their logs, and workq ps --all-queues)"
    case .endedTasksHeld:
      return "a worker of '\(queue)' holds tasks that have ended, because the broker does not accept their "
        + "copies or output (the worker's log says why)"
    }
  }
}

extension HiddenRetries {
  /// Says why a command waits for this much longer, although no queue has a task.
  static func message(waitingFor duration: Duration) -> String {
    "retries were due during an outage, and RabbitMQ can hold these for 3 min where no queue shows them; "
      + "waiting up to \(duration.formatted)"
  }

  /// Says that retries of a drain have not come back, and names the usual causes.
  static func phrase(forMissing count: Int) -> String {
    "\(NumberFormat.taskCount(count)) failed, and \(count == 1 ? "its retry has" : "their retries have") not come back: "
      + "RabbitMQ hides a retry for minutes if it meets a full queue, but an uncounted worker may also have run it"
  }
}

extension OutageEvent {
  func report(to console: Console) {
    switch self {
    case .began(let error): console.warning("\(error.fullDescription); trying again")
    case .ended: console.warning("connected again")
    }
  }
}
