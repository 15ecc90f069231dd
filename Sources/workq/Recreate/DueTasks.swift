internal import AMQP
internal import WorkQueue

/// Finds the retries and delayed tasks that could fall due while a `QueueConversion` replaces their work queue.
struct DueTasks {
  /// A task is held if it is due within this number of seconds, which also allows for the clock of its publisher.
  private static let marginSeconds: Int = 600

  let plan: RecreatePlan

  /// Refuses a change that lacks a permission for the hold, and opens a connection as the hold will, if there is to be one.
  func checkCanHold(near connection: Connection) throws -> Connection? {
    let queues: [QueueFamily.Member] = try findQueues(near: connection)
    // Like the hold, the question for the type needs the permission to read a queue.
    for queue in queues { _ = try connection.detectType(ofQueue: queue.name) }
    return queues.isEmpty ? nil : try connection.openAnother()
  }

  /// Holds the tasks that are due soon, or whose time is unknown; nil if no retry or delay queue has tasks.
  func hold(near connection: Connection) throws -> DueTaskHold? {
    let queues: [QueueFamily.Member] = try findQueues(near: connection)
    guard !queues.isEmpty else { return nil }
    let limit: Int = WallClock.secondsSince1970 + Self.marginSeconds
    return try DueTaskHold(
      queues: queues, near: connection, isDueSoon: { task, queue in queue.dueTime(of: task) ?? 0 <= limit },
      reportWait: { ReportingBrowser.reportWait(for: $0, to: plan.console) })
  }

  private func findQueues(near connection: Connection) throws -> [QueueFamily.Member] {
    let selection: QueueSelection = try plan.settings.selectQueues(
      on: connection, console: plan.console, includingListedDelays: true)
    var reader = QueueStatusReader(families: selection.families.map { $0.filtered(byRoles: .retry, .delay) })
    // The reader can replace its connection, and the lock must stay.
    var reading: Connection = connection
    let snapshots: [QueueSnapshot] = try reader.readQueues(on: &reading)
    if reading !== connection { reading.close() }
    if let error = snapshots.lazy.compactMap(\.error).first { throw error }
    return snapshots.filter(\.mayHoldTasks).map(\.member)
  }
}
