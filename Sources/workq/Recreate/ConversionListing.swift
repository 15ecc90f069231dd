internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Adds `QUEUE.converting` to the list of queues, which alone leads other commands to the tasks that are put aside.
///
/// The run that has created the queue may have ended before it could list the queue, so a repeated run lists it, too, but
/// only before tasks move. A try during an alarm would leave a blocked connection, which counts towards the broker's limits.
struct ConversionListing {
  private static let signalPollInterval: Duration = .milliseconds(100)

  let plan: RecreatePlan
  let options: Connection.Options
  /// Whether the queue is yet to be listed before tasks move.
  private(set) var isPending: Bool = true

  /// Tries to list the queue without waiting for an alarm's end, which the change of an empty queue does not need.
  mutating func list() {
    let writer = QueueRegistryWriter(options, at: plan.address)
    writer.registerCreatedQueue(plan.temporaryName)
    let isListed: Bool = writer.finish()
    isPending = !isListed
  }

  /// Unless `list()` has succeeded, lists the queue when the broker accepts publishes, for which the move would wait anyway.
  ///
  /// There is no further try, because the user may lack the permission to write the list.
  ///
  /// - Throws: `timedOut` if an alarm outlasts the time limit of a request.
  mutating func listBeforeMove(keepingAlive connection: Connection) throws(AMQPError) {
    guard isPending else { return }
    try waitForEndOfAlarm(keepingAlive: connection)
    if Signals.stopSignal == nil { list() }
    isPending = false
  }

  /// Waits until the broker reads a publish, or a signal arrives.
  private func waitForEndOfAlarm(keepingAlive connection: Connection) throws(AMQPError) {
    // An alarm blocks a connection that has published, so the conversion's own connection cannot be used.
    let probe: Connection = try .open(to: plan.address, options: options)
    defer { probe.close() }
    try probe.sendAlarmProbe()
    while Signals.stopSignal == nil {
      switch try probe.nextEvent(within: Self.signalPollInterval) {
      case .confirmed, .channelClosed: return
      case .blocked(let reason):
        OutboxReport.report(.blocked(reason: reason, timeout: options.rpcTimeout), to: plan.console)
      case .unblocked: OutboxReport.report(.unblocked, to: plan.console)
      default: connection.keepAlive()
      }
    }
  }
}
