package import AMQP
internal import SystemSupport

/// Records in the list which waiting and failed queues a worker uses; see `QueueList`.
///
/// It does so beside the tasks, and none waits for it: what fails is left to the next task or worker that uses the queue.
package final class QueueRecorder {
  private enum Phase {
    case reading
    /// There is no list yet.
    case asking(MarkReader)
    case creating
    /// Until the last record, with this tag, is confirmed.
    case writing(UInt64)
    case closing
  }

  /// How long its owner waits for it at the end.
  private static let longestEnd = Duration.seconds(2)
  /// How long the broker may take to store records, and for how long nothing is noted when it has not.
  private static let pause = Duration.seconds(60)

  private let options: Connection.Options
  private var noted: Set<QueueList.Record> = []
  private var unwritten: [QueueList.Record] = []
  private var list: QueueList?
  private var phase = Phase.reading { didSet { writingEnd = .after(Self.pause) } }
  private var (writingEnd, nextAttempt) = (Instant.never, Instant.past)
  private var address = Address.localDefault

  package init(_ options: Connection.Options) {
    var options = options
    options.name += " list"
    self.options = options
  }

  var connection: Connection? { list?.connection }
  var nextDeadline: Instant { min(connection?.nextDeadline ?? .never, phaseEnd) }
  private var phaseEnd: Instant {
    switch phase {
    case .reading: list?.quietEnd ?? .never
    case .asking(let marks): marks.end
    case .creating, .writing, .closing: list == nil ? .never : writingEnd
    }
  }

  /// Notes that a work queue uses another queue at this broker; without a name, that all of these were deleted.
  package func note(_ name: String?, of workQueue: String, at address: Address) {
    let record = QueueList.Record(workQueue: workQueue, name: name)
    guard nextAttempt.hasPassed, noted.insert(record).inserted else { return }
    unwritten.append(record)
    self.address = address
    if list == nil { begin() }
  }

  private func begin() {
    phase = .reading
    list = unwritten.isEmpty ? nil : try? QueueList(at: address, options)
  }

  /// Goes on as far as the broker has answered.
  func step() { while list != nil, advance(until: .past) {} }

  /// Waits until all is recorded, but not for long.
  package func finish() {
    let end = Instant.after(Self.longestEnd)
    // An alarm may last for days.
    while let connection, connection.blockedReason == nil, !end.hasPassed { _ = advance(until: end) }
  }

  /// - Returns: whether there was an event.
  private func advance(until end: Instant) -> Bool {
    guard let list else { return false }
    do throws(AMQPError) {
      let event = try list.connection.nextEvent(within: min(end, nextDeadline).remaining ?? .zero)
      try take(event, list)
      return event != nil
    } catch {
      // After an orderly end, there may be more to record.
      if !list.connection.isClosed {
        (noted, unwritten, nextAttempt) = ([], [], .after(Self.pause))
      }
      begin()
      return false
    }
  }

  private func take(_ event: Event?, _ list: QueueList) throws(AMQPError) {
    switch (phase, event) {
    case (.reading, _):
      do throws(AMQPError) { try list.take(event) } catch {
        guard error.kind == .notFound, let queue = unwritten.first?.workQueue else { throw error }
        phase = .asking(try MarkReader(on: list.connection, beside: queue))
      }
      if list.isComplete { try write(list) }
    case (.asking(let marks), nil) where marks.end.hasPassed:
      unwritten += marks.records
      try list.connection.send(.declare(QueueList.queue))
      phase = .creating
    case (.asking(let marks), let event?): try marks.take(event)
    case (.creating, .queueResponse(.declare(QueueList.queue, _), let answer)):
      _ = try answer.get()
      try write(list)
    case (.writing(let last), .confirmed(let tag, _, _)) where tag >= last: try write(list)
    case (_, .channelClosed(let error, _)): throw error
    case (_, nil) where phaseEnd.hasPassed:
      throw list.connection.timeout("write to queue '\(QueueList.name)'")
    default: break
    }
  }

  /// Publishes what is not in the list; ends the connection when all is.
  private func write(_ list: QueueList) throws(AMQPError) {
    var last: UInt64?
    for record in unwritten
    where record.name.map({ list.queues[record.workQueue]?.contains($0) == true }) != true {
      last = try list.connection.publish(record.message, routingKey: QueueList.name)
    }
    unwritten = []
    phase = last.map { .writing($0) } ?? .closing
    if last == nil { list.connection.close(within: .zero) }
  }
}
