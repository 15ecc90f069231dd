internal import AMQP
internal import SystemSupport

/// Decides what a worker does while the broker refuses the log-in for its copies and outputs.
///
/// 1. When the refusal has lasted, no task starts (`Shutdown.pendingFailure`).
/// 2. Once no task runs, the worker stops. A password in the environment cannot change, but a supervisor starts the next
///    worker with the new one.
/// 3. A worker whose password is in a file waits for that file instead, and after a while gives up its deliveries.
final class LoginRefusalMonitor {
  /// How long the broker may refuse the log-in before a service takes no tasks; a new password takes a moment to reach its file.
  private static let maxRefusalDuration: Duration = .seconds(60)
  /// How long the broker may refuse the log-in before a service that waits for its file gives up its deliveries.
  private static let maxPasswordWait: Duration = .seconds(180)

  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let shutdown: Shutdown
  /// Since when the broker has refused the log-in for the pending publishes; nil if it has not.
  private var refusedSince: Instant?
  /// The broker's refusal of the log-in, while that has lasted so long that only a new password may help.
  private var lastingRefusal: AMQPError?

  init(environment: WorkerEnvironment, tasks: TaskTable, shutdown: Shutdown) {
    self.environment = environment
    self.tasks = tasks
    self.shutdown = shutdown
  }

  func recordRefusal(_ error: AMQPError) {
    let now = environment.timer.currentTime()
    let since = refusedSince ?? now
    refusedSince = since
    // A bounded run does not wait until somebody corrects the password, except while it waits for its commands anyway.
    let isLasting = environment.options.limits.isBounded || now - since >= Self.maxRefusalDuration
    if isLasting { lastingRefusal = error }
  }

  /// Forgets the refusal, because the log-in has worked, or no publish needs it any more.
  func reset() {
    refusedSince = nil
    lastingRefusal = nil
  }

  /// Lets no task start during a lasting refusal, and begins the shutdown once none runs.
  ///
  /// - Returns: Whether the worker gives up, so that the caller must requeue the tasks that wait for a publish.
  func stopWorkerIfRefused() -> Bool {
    guard lastingRefusal != nil || shutdown.pendingFailure != nil else { return false }
    let refusal = lastingRefusal
    if refusal != shutdown.pendingFailure {
      let isNews = shutdown.pendingFailure == nil && (tasks.runningCount > 0 || waitsForNewPassword)
      shutdown.pendingFailure = refusal
      if isNews, let refusal {
        environment.report(
          .loginRefused(refusal, runningCount: tasks.runningCount, waitsForFile: waitsForNewPassword))
      }
    }
    guard let refusal, tasks.runningCount == 0, tasks.publishingCount > 0, !waitsForNewPassword else {
      return false
    }
    shutdown.begin(.failure(refusal))
    return true
  }

  /// Returns the refusal when finished tasks have waited so long that others should get them, and lets that time begin again.
  func takeOverdueRefusal() -> AMQPError? {
    guard environment.options.acksAfterRun, tasks.isOnlyPublishing else { return nil }
    guard let since = refusedSince, environment.timer.isDueOrSchedule(since + Self.maxPasswordWait) else {
      return nil
    }
    refusedSince = nil
    return lastingRefusal
  }

  /// Whether the worker outlasts a refused log-in, because it has no exit option and its password is in a file.
  private var waitsForNewPassword: Bool {
    guard !environment.options.limits.isBounded else { return false }
    // With `--no-ack`, the exit would lose the tasks that wait for their copies, so any file is worth the wait.
    return environment.options.acksAfterRun
      ? environment.brokers.canRenewPassword : environment.brokers.canChange
  }
}
