package import AMQP
package import SystemSupport

/// What a `CallTracker` reports.
///
/// Each call is reported once with each case, in this order.
package enum CallEvent {
  /// A call has just ended, possibly before calls that precede it in the input.
  case ended(PendingCall, PendingCall.Result)
  /// A call has ended, and all calls that precede it in the input have been reported in order.
  case endedInOrder(PendingCall, PendingCall.Result)
}

/// Turns records into RPC requests for a publisher, and matches the replies to them.
///
/// 1. At most `CallOptions.concurrency` calls have started and have not been reported in order. A slow call
///    therefore limits the number of later replies that are held in memory.
/// 2. Each call has its own correlation id. A reply that matches no call is ignored.
/// 3. Replies come by direct reply-to, so they are lost with the connection. If the publisher reconnects, the
///    calls that await a reply are published again.
package struct CallTracker<Source: CallSource & ~Copyable>: ~Copyable, TaskSource {
  private var source: Source
  private let options: CallOptions
  private let environment: PublishEnvironment
  private let report: (CallEvent) -> Void
  private var correlationIDs: MessageIDGenerator = MessageIDGenerator()
  /// The calls that have not been reported in order, in the order of the input.
  private var calls: [PendingCall] = []
  /// The calls that have not ended, by correlation id.
  private var openCalls: [String: PendingCall] = [:]
  /// The tasks to publish again after a lost connection.
  ///
  /// The last element is published first.
  private var tasksToRepublish: [PublishTask] = []
  private var isAtEndOfInput: Bool = false

  /// The number of calls that have ended, whether they have succeeded or failed.
  package private(set) var endedCount: Int = 0
  package private(set) var failedCount: Int = 0
  package private(set) var lastEndedCall: PendingCall?
  /// The error with which the publisher has given up.
  package private(set) var publisherError: AMQPError?

  package init(
    source: consuming Source, options: CallOptions, environment: PublishEnvironment = PublishEnvironment(),
    report: @escaping (CallEvent) -> Void
  ) {
    self.source = source
    self.options = options
    self.environment = environment
    self.report = report
  }

  /// The number of the first record that was not read, or nil if the whole input was read.
  package var firstUnreadRecord: Int? { isAtEndOfInput ? nil : source.lastRecordNumber + 1 }

  package var awaitsReplies: Bool { openCalls.values.contains { $0.isPublished } }

  package var hasFinishedAllCalls: Bool {
    guard openCalls.isEmpty else { return false }
    let hasOnlyCallEnded = !options.isBatch && endedCount > 0
    return isAtEndOfInput || hasOnlyCallEnded || environment.isStopRequested()
  }

  // MARK: Starting calls

  package mutating func next() -> SourceItem {
    while !environment.isStopRequested() {
      if let task = tasksToRepublish.popLast() { return .task(task) }
      if isAtEndOfInput { return .end }
      if calls.count >= options.concurrency { return .waitForBroker }
      switch source.readRequest() {
      case .task(let task) where (task.envelope.delay ?? .zero) < options.timeout:
        return .task(startCall(for: task))
      case .task(let task):
        failRecord(number: task.number, because: .delayTooLong)
      case .invalidRecord(let reason):
        failRecord(number: source.lastRecordNumber, because: .invalidRecord(reason: reason))
      case .unreadableInput(let error):
        failRecord(number: PendingCall.unreadableInputNumber, because: .unreadableInput(error))
      case .wouldBlock(let descriptor):
        return .wouldBlock(descriptor: descriptor)
      case .end:
        isAtEndOfInput = true
      }
    }
    return .end
  }

  /// Starts a call, and returns the task with the properties of an RPC request.
  private mutating func startCall(for task: PublishTask) -> PublishTask {
    let correlationID = correlationIDs.next()
    var envelope = task.envelope
    envelope.message.properties.correlationID = correlationID
    envelope.message.properties.replyTo = DirectReply.pseudoQueue
    // A restart of the broker ends the caller's connection, so a request that survived it could get no reply.
    envelope.message.properties.deliveryMode = .transient
    envelope.message.properties.expiration = "\(max(1, options.timeout.milliseconds))"
    let request = PublishTask(number: task.number, envelope: envelope)
    let queue = envelope.exchange.isEmpty ? envelope.routingKey : options.queue
    let call = PendingCall(number: task.number, task: request, queue: queue, startTime: environment.now())
    calls.append(call)
    openCalls[correlationID] = call
    assertInvariants()
    return request
  }

  /// Adds a call that has failed without being published, so that it is reported in the order of the input.
  private mutating func failRecord(number: Int, because reason: PendingCall.UnpublishedReason) {
    let call = PendingCall(number: number, task: nil, queue: options.queue, startTime: environment.now())
    calls.append(call)
    finish(call, with: .refused(reason))
  }

  // MARK: Confirms and replies

  package mutating func handleResult(of task: PublishTask, error: AMQPError?) {
    // The call may have ended already, because its reply or its timeout came before the confirm.
    guard let id = task.envelope.message.properties.correlationID, let call = openCalls[id] else { return }
    guard let error else {
      call.isPublished = true
      return
    }
    let isQueueMissing = task.envelope.exchange.isEmpty && [.notFound, .unroutable].contains(error.kind)
    finish(call, with: .refused(isQueueMissing ? .missingQueue(call.queue) : .publishFailed(error)))
  }

  package mutating func handleReply(_ reply: Message) {
    guard let call = openCall(matching: reply) else { return }
    finish(call, with: .replied(reply))
  }

  private func openCall(matching reply: Message) -> PendingCall? {
    guard let id = reply.properties.correlationID else {
      // A script that replies by hand may leave the id out. That is unambiguous if there is only one call.
      return options.isBatch ? nil : openCalls.values.first
    }
    // By a convention of JMS, some programs reply with the request's message id as the correlation id.
    return openCalls[id] ?? openCalls.values.first { $0.messageID == id }
  }

  // MARK: Timeouts and lost connections

  package mutating func handleDisconnect() {
    // The outbox itself sends the unconfirmed tasks again, so only the confirmed tasks are collected here.
    for call in calls.reversed() where call.isPublished && call.result == nil {
      call.isPublished = false
      call.mayRun = true
      if let task = call.task { tasksToRepublish.append(task) }
    }
  }

  /// Ends the calls whose timeout has passed.
  ///
  /// - Parameter unconfirmedReason: Returns the reason why the broker has not confirmed a task.
  /// - Returns: The time of the next timeout, or `.past` if a call has ended, because another call may start.
  package mutating func expireOverdueCalls(_ unconfirmedReason: () -> AMQPError) -> Instant {
    var nextCheck = Instant.never
    while let oldest = calls.first(where: { $0.result == nil }) {
      let deadline = oldest.startTime + options.timeout
      guard deadline <= environment.now() else { return min(nextCheck, deadline) }
      if oldest.isPublished {
        finish(oldest, with: .timedOut)
      } else {
        abandon(oldest, because: unconfirmedReason())
      }
      nextCheck = .past
    }
    return nextCheck
  }

  /// Ends all open calls after the publisher has given up.
  package mutating func abandonOpenCalls(because error: AMQPError) {
    publisherError = error
    for call in calls where call.result == nil { abandon(call, because: error) }
    assert(calls.isEmpty, "every call must have been reported after the publisher has given up")
  }

  private mutating func abandon(_ call: PendingCall, because error: AMQPError) {
    let mayHaveBeenSent = [.connectionLost, .timedOut, .interrupted].contains(error.kind)
    finish(call, with: .lost(error, mayRun: call.mayRun || call.isPublished || mayHaveBeenSent))
  }

  // MARK: Ending calls

  private mutating func finish(_ call: PendingCall, with result: PendingCall.Result) {
    assert(call.result == nil, "a call must end only once")
    if let id = call.task?.envelope.message.properties.correlationID { openCalls[id] = nil }
    // The task may still be in the outbox or in `tasksToRepublish`, and must not be sent from there.
    call.task?.isCancelled = true
    call.task = nil
    call.result = result
    lastEndedCall = call
    endedCount += 1
    if result.isFailure { failedCount += 1 }
    report(.ended(call, result))
    reportEndedCallsInOrder()
    assertInvariants()
  }

  /// Reports and removes the ended calls that no open call precedes.
  private mutating func reportEndedCallsInOrder() {
    var reportedCount = 0
    for call in calls {
      guard let result = call.result else { break }
      report(.endedInOrder(call, result))
      reportedCount += 1
    }
    calls.removeFirst(reportedCount)
  }

  private func assertInvariants() {
    assert(calls.count <= options.concurrency, "the number of unreported calls must not exceed the limit")
    assert(openCalls.count <= calls.count, "an open call must not have been reported")
    assert(calls.isEmpty == openCalls.isEmpty, "an ended call may wait only for an open call")
    assert(failedCount <= endedCount, "only a call that has ended can have failed")
  }
}
