internal import AMQP

/// How the queue is found, consumed, and left; and what the broker is asked about it.
extension Consumer {
  /// After how long without a task the worker asks whether some wait.
  private static let silenceTime = Duration.seconds(60)

  /// Compares what is wanted with what is; `wanted` is how many tasks a consumer may hold, nil for none.
  func beginOrEnd(wanted: UInt16?) throws(AMQPError) {
    self.wanted = wanted
    if uplink.newQueues?.advance() == true { clock.noteChange() }
    try queue.pauses.step(clock, on: uplink.isOpen ? connection : nil).map(report)
    guard uplink.isOpen, let connection else { return }
    if session.returnEnd == .never { session.returnEnd = clock.now + Self.searchTime }
    if clock.hasReached(listener.start) { listener.step(on: connection) }
    switch session.state {
    case .off
    where queue.pauses.areKnown && uplink.queues.question == nil && (wanted != nil || !isConnected):
      if session.isFound { return try begin() }
      guard clock.hasReached(uplink.nextAttempt) else { break }
      uplink.queues.forget(queue.target)
      uplink.find(queue.target)
      try goOn()
    case .on where wanted == nil && !keepsOthersOut || givesUpPlaces():
      session.state = .ending
      try connection.cancel(consumer: tag)
    default: break
    }
    // A classic queue that expires is in use as long as somebody asks for its state.
    if isUnused, clock.hasReached(lastLook + .seconds(1)) { look() }
    if isOn, held.isEmpty, clock.hasReached(max(lastTask, lastLook) + Self.silenceTime) { look() }
  }

  /// Whether this worker takes nothing from the queue only because no task may start now, or another queue comes first.
  private var isUnused: Bool {
    wanted == nil && isOff && isConnected && !context.stop.isUnderway
      && (context.gate(of: queue) >= .returns || context.isSelective) && held.firstOpen(of: queue) == nil
  }

  /// Whether the consumer of a worker that stops can stay until the broker hears of a task: it holds as many as it may.
  ///
  /// A queue with a single active consumer delivers to the next one only then, so that its tasks run one after the other.
  private var keepsOthersOut: Bool {
    context.stop.isUnderway && queue.news.isEmpty && session.prefetch > 0
      && held.all { $0.claim == .open && $0.queue === queue }.count >= session.prefetch
  }

  /// Gives up the places of tasks that only wait for their copies, when none has got through for a second.
  ///
  /// - Returns: whether it has: then another consumer, which can hold more tasks, takes the place of the present one.
  private func givesUpPlaces() -> Bool {
    let prefetch = session.prefetch
    // If the next queue is full, it slows this worker down: all tasks need it.
    let blocking =
      prefetch == 0 || context.stop.isUnderway
      ? [] : held.blocking(queue).filter { $0.outgoing?.destination != .nextQueue }
    guard !blocking.isEmpty, 2 * blocking.count >= prefetch,
      blocking.reduce(0, { $0 + $1.size }) < Outgoing.mostWaitingBytes
    else {
      if session.blockedSince != nil { session.blockedSince = nil }
      return false
    }
    let since = session.blockedSince ?? clock.now
    session.blockedSince = since
    guard clock.hasReached(max(since, context.lastPublished) + .seconds(1)) else { return false }
    held.releasePrefetchSlots(of: blocking)
    return true
  }

  /// Consumes the queue when it is found.
  private func goOn() throws(AMQPError) {
    switch uplink.queues.answer(for: queue.target) {
    case nil: break  // a question was asked
    case .success:
      session.isFound = true
      connected()
      if wanted != nil { return try begin() }
      // It may take long until the worker takes tasks.
      if context.gate(of: queue) >= .returns { reportConnection() }
    case .failure(let error) where error.isTransient || error.kind == .notFound:
      // Running tasks go on, and their ends count.
      guard queue.stale > 0 else {
        guard error.kind == .notFound else { throw error }
        throw AMQPError(.notFound, "consume from queue '\(queue.name)'", "there is no such queue")
      }
      let delay = uplink.scheduleRetry(isLimited: false)
      if !link.isInterrupted { report(.unreachable(error, retry: delay)) }
      link.isInterrupted = true
    case .failure(let error): throw error
    }
  }

  private func begin() throws(AMQPError) {
    // Publishers do not flush a queue that exists. A worker that has created its queue is therefore not ready, for systemd or
    // for a script, until the queue is on disk.
    guard !uplink.isUnflushed(queue.name) else { return }
    let prefetch = wanted ?? 1
    (session.state, session.prefetch, session.taken) = (.starting, prefetch, 0)
    begun += 1
    // The broker refuses any priority, also the default, for a stream.
    var arguments: FieldTable = ["x-priority": .int32(options.priority)]
    if hasTimeouts, link.takesTimeouts {
      arguments["x-consumer-timeout"] = .int64(ConsumerTimeout.longest.milliseconds)
    }
    try connection?.consume(
      queue: queue.name, consumer: tag, prefetch: prefetch, acknowledges: true, arguments: arguments)
  }

  /// Sends what the broker has to hear about the queue's tasks.
  func tell() {
    guard !queue.news.isEmpty, let connection else { return }
    queue.news.tell(connection, before: held.firstOpen(of: queue)?.delivery.tag.number)
    link.readCountAtLastAck = connection.readCount
  }

  // MARK: Questions

  /// Asks for the queue's state, unless an answer is due.
  func look() {
    guard !isLookedAt, uplink.isOpen else { return }
    (link.isLookedAt, lastLook) = (true, clock.now)
    // The only error is a name that is too long, and this queue was found.
    try? connection?.ask(.look(queue.name))
  }

  func answered(
    _ question: Question, _ answer: Result<Queue.Status, AMQPError>
  ) throws(AMQPError) -> Event? {
    switch question {
    // A look for something else at the same moment says the same.
    case uplink.queues.question: return try found(answer)
    case _ where listener.awaits(question): listener.answered(answer, on: connection)
    case .look(queue.name): return try counted(answer)
    case PauseQueue.question(about: queue.name), .look(PauseQueue.name(for: queue.name)):
      try queue.pauses.answered(question, answer, on: connection).map(report)
    default: break
    }
    return nil
  }

  /// Records the reply to a declare of the queue, and reports a queue that has vanished with tasks in it.
  ///
  /// The broker deletes an unused queue together with its tasks if the queue has `auto-delete` or `x-expires`. A passive
  /// declare counts as use of a classic queue, but not of a quorum queue (RabbitMQ 3.10 to 4.3).
  private func recordReadyCount(from reply: Result<Queue.Status, AMQPError>) {
    switch reply {
    case .success(let status):
      queue.lastSeenReadyCount = Int(status.waiting)
    case .failure(let error):
      guard error.kind == .notFound, queue.lastSeenReadyCount > 0 else { return }
      report(.vanished(queue: queue.name, tasks: queue.lastSeenReadyCount))
      queue.tally.vanishedByQueue[queue.name, default: 0] += queue.lastSeenReadyCount
      queue.lastSeenReadyCount = 0
    }
  }

  private func found(_ answer: Result<Queue.Status, AMQPError>) throws(AMQPError) -> Event? {
    recordReadyCount(from: answer)
    var event: Event?
    if case .failure(let refusal) = answer, refusal.kind == .notFound {
      if options.declares, !isMissing { report(.creating(queue: queue.name, isAgain: wasConnected)) }
      (isMissing, event) = (true, .deleted)
    }
    uplink.answered(answer)
    try goOn()
    return event
  }

  private func counted(_ answer: Result<Queue.Status, AMQPError>) throws(AMQPError) -> Event? {
    link.isLookedAt = false
    recordReadyCount(from: answer)
    switch answer {
    case .success(let status):
      link.status = status
      // One that was deleted by force, and made again, has lost its consumers without a word.
      guard isOn, held.isEmpty, status.waiting > 0, status.consumers == 0,
        lastTask + Self.silenceTime <= clock.now
      else { break }
      link.isInterrupted = true
      report(.cancelled(queue: queue.name))
      session.state = .ending
      try connection?.cancel(consumer: tag)
    case .failure(let error):
      link.status = nil
      if error.kind == .notFound { return .deleted }
      // Only an idle drain depends on it: running tasks go on, and it is asked again.
      if options.bounds.drains, held.isEmpty { throw error }
    }
    return nil
  }
}
