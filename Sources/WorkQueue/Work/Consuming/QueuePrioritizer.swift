internal import SystemSupport

/// Gives strict priority to the earlier queues of a worker that has several (`--also`).
///
/// A queue may deliver only while all queues before it are empty, and only as many tasks as can start at once, because
/// an idle worker could run the others. AMQP has no priority among queues, so the prioritizer subscribes and cancels as
/// needed:
///
/// 1. While the scheduler has room, passive declares find the first queue with ready tasks, which may fill that room.
/// 2. If all queues are empty, each may deliver one task. The first delivery ends this phase.
/// 3. A subscription that has received its tasks stays, so that the broker still counts the worker as a consumer. It is
///    cancelled before one of these tasks is acked, because the broker would then deliver another task of the same
///    queue.
final class QueuePrioritizer<Source: MonitoredConsumer> {
  private enum Phase {
    /// No queue may deliver, because there is no room or no usable queue.
    case undecided
    /// No queue may deliver until the passive declares have their responses, or until the deadline.
    case counting(deadline: Instant)
    /// One queue may deliver this many tasks.
    case taking(Source, prefetch: UInt16)
    /// These queues are empty, and each may deliver one task.
    case idle([Source])
  }

  /// How long a passive declare may take before its queue is skipped.
  private static var statusTimeout: Duration { .seconds(3) }
  /// How long the chosen queue may take to deliver a task that it has counted, which another worker may have got
  /// instead.
  private static var deliveryTimeout: Duration { .milliseconds(150) }

  /// The consumers in the order of their priority.
  private let consumers: [Source]
  private let gates: Gates
  private let timer: LoopTimer
  private var phase: Phase = .undecided
  /// The consumers whose queues were sent a passive declare for the current decision.
  private var counted: [Source] = []
  /// The consumers whose queues did not respond or deliver in time; they are passed over until a queue delivers in
  /// time.
  private var skipped: [Source] = []

  init(consumers: [Source], gates: Gates, timer: LoopTimer) {
    assert(consumers.count > 1, "a single queue needs no priority")
    self.consumers = consumers
    self.gates = gates
    self.timer = timer
  }

  /// Returns how many tasks a consumer's queue may deliver under the current decision.
  func demand(for consumer: Source) -> Demand {
    switch phase {
    case .undecided, .counting: .nothing
    case .taking(let chosen, let prefetch): chosen === consumer ? .upTo(prefetch) : .nothing
    case .idle(let emptyQueues): emptyQueues.includes(consumer) ? .upTo(1) : .nothing
    }
  }

  /// Keeps the current decision, or works towards a new one.
  ///
  /// - Parameters:
  ///   - room: How many more tasks the scheduler can take.
  ///   - wantsTasks: False while `--drain` needs all subscriptions cancelled for its last count.
  func update(room: Int, wantsTasks: Bool) {
    // Nothing is consumed before the first queue was reached, because its tasks come before all others.
    let mayConsume = wantsTasks && consumers[0].wasConnected
    let usable = consumers.filter { mayConsume && isUsable($0) }

    // The subscription that has used up the room stays, while those of the other empty queues are cancelled.
    if case .idle = phase, room <= 0, let winner = consumers.first(where: { $0.receivedCount > 0 }) {
      enter(.taking(winner, prefetch: 1))
    }
    if isDecisionOutdated(usable: usable, room: room) { revokeDecision() }

    switch phase {
    case .undecided:
      if room > 0, !usable.isEmpty { requestCounts(of: usable) }
    case .counting(let deadline):
      // Deliveries to a subscription that is being cancelled may still arrive, and would need the room.
      guard consumers.allSatisfy(\.isUnsubscribed) else { return }
      decide(among: usable, room: room, hasTimedOut: timer.isDueOrSchedule(deadline))
    case .taking, .idle:
      break
    }
  }

  private func isUsable(_ consumer: Source) -> Bool {
    consumer.isConnected && !consumer.awaitsRedeliveries && gates.gate(of: consumer.queue).admitsDeliveries
  }

  private func isDeliveryOverdue(from consumer: Source) -> Bool {
    consumer.isSubscribed && !consumer.hasFilledPrefetch
      && timer.isDueOrSchedule(consumer.lastActivityTime + Self.deliveryTimeout)
  }

  private func isDecisionOutdated(usable: [Source], room: Int) -> Bool {
    switch phase {
    case .undecided:
      return false
    case .counting:
      // The counts would be old by the time that there is room.
      return room <= 0
    case .taking(let chosen, _):
      let isAboutToAck = consumers.contains { $0.isSubscribed && !$0.queue.pendingAcks.isEmpty }
      let isOverdue = isDeliveryOverdue(from: chosen)
      let leavesRoomUnused = chosen.hasFilledPrefetch && room > 0
      return isAboutToAck || isOverdue || leavesRoomUnused || !usable.includes(chosen)
    case .idle(let emptyQueues):
      return consumers.contains { $0.receivedCount > 0 || usable.includes($0) != emptyQueues.includes($0) }
    }
  }

  private func revokeDecision() {
    if case .taking(let chosen, _) = phase {
      skipped = isDeliveryOverdue(from: chosen) ? skipped + [chosen] : []
    }
    counted = []
    enter(.undecided)
  }

  /// Sends passive declares to further queues, up to one that had tasks last time: later queues matter only if it is
  /// empty.
  private func requestCounts(of usable: [Source]) {
    enter(.counting(deadline: timer.turnTime + Self.statusTimeout))
    for consumer in usable where !counted.includes(consumer) {
      consumer.requestStatus()
      counted.append(consumer)
      if consumer.readyCount > 0 { return }
    }
  }

  /// Chooses the first queue with ready tasks, as soon as the queues before it are known to be empty.
  private func decide(among usable: [Source], room: Int, hasTimedOut: Bool) {
    assert(room > 0, "counting is abandoned when there is no room")
    for consumer in usable {
      guard counted.includes(consumer) else { return requestCounts(of: usable) }
      if hasTimedOut, consumer.isStatusPending { skipped.append(consumer) }
      if skipped.includes(consumer) { continue }
      guard !consumer.isStatusPending else { return }
      if consumer.readyCount > 0 {
        return enter(.taking(consumer, prefetch: UInt16(clamping: min(room, consumer.readyCount))))
      }
    }
    skipped = []
    enter(.idle(usable))
  }

  private func enter(_ newPhase: Phase) {
    phase = newPhase
    timer.setNeedsAnotherPass()
  }
}

extension Array where Element: MonitoredConsumer {
  fileprivate func includes(_ consumer: Element) -> Bool { contains { $0 === consumer } }
}
