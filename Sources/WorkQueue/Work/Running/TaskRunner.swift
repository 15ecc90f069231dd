internal import SystemSupport

/// Does the work of tasks, without ever blocking.
///
/// The scheduler decides when a task may start, and gives it to its runner. The runner records the task's start and
/// exactly one result in the `AttemptLog`, from which the scheduler takes the results.
protocol TaskRunner: AnyObject {
  /// How many more tasks the runner accepts, including tasks that would wait behind others.
  var capacity: Int { get }
  /// Whether another task would start at once.
  var canStartAtOnce: Bool { get }
  /// When `advance(to:)` or `dispatch()` has something to do, unless a descriptor or a signal wakes the loop earlier.
  var nextDeadline: Instant { get }

  /// Accepts a task; a task that cannot be started has a result at once.
  func start(_ task: HeldTask)
  /// Gives the accepted tasks that no process has yet to processes.
  func dispatch()
  /// Applies time limits, and records the results of the work that has finished.
  func advance(to now: Instant)

  /// Records the accepted tasks that no process has yet as interrupted, so that they are requeued; nil selects all
  /// queues.
  func releaseUnstarted(of queue: TaskQueue?)
  /// Tells the runner that no more tasks will come.
  ///
  /// With `releasingUnstarted`, tasks that no process has are requeued, now and later. Otherwise they still run.
  func stopAccepting(releasingUnstarted: Bool)
  /// Stops the work on one task for `workq cancel`; other tasks of the same process start again.
  func cancel(_ task: HeldTask)
  /// Stops the work on all tasks, so that they are requeued.
  func interrupt()
}

/// The defaults of a runner that starts each task at once, and so has no tasks waiting for a process.
extension TaskRunner {
  func dispatch() {}
  func releaseUnstarted(of queue: TaskQueue?) {}
  func stopAccepting(releasingUnstarted: Bool) {}
}
