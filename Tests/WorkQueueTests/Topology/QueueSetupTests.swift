import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct QueueSetupTests {
  private let retryQueue = DelayQueue.retry(of: "q", after: .seconds(10))
  private var target: QueueSetup.Target { .delayQueue(retryQueue) }

  private func error(_ kind: AMQPError.Kind, _ detail: String = "") -> AMQPError {
    AMQPError(kind, operation: "declare", detail: detail)
  }

  private var missing: AMQPError { error(.notFound) }

  private func mismatch(_ argument: String) -> AMQPError {
    error(
      .preconditionFailed,
      "PRECONDITION_FAILED - inequivalent arg '\(argument)' for queue 'f' in vhost '/': received none but current is the value '1'"
    )
  }

  /// Runs the setup of a target with these responses, of which nil means success.
  private func setUp(
    _ target: QueueSetup.Target, _ responses: [AMQPError?], _ queues: inout KnownQueues,
    on serverVersion: String = "RabbitMQ 4.0.5"
  ) throws -> (requests: [QueueRequest], events: [QueueSetupEvent]) {
    var requests: [QueueRequest] = []
    var events: [QueueSetupEvent] = []
    queues.report = { events.append($0) }
    queues.beginSetup(of: target, serverVersion: serverVersion)
    for response in responses {
      requests.append(try #require(queues.pendingRequest))
      queues.handleResponse(error: response)
    }
    #expect(queues.pendingRequest == nil)
    return (requests, events)
  }

  @Test func `uses an existing delay queue that is quorum, classic, or expires at another time`() throws {
    for responses in [[nil], [mismatch("x-expires")], [mismatch("x-queue-type"), nil]] {
      var queues = KnownQueues()
      let setup = try setUp(target, [nil] + responses, &queues)
      let declares = [retryQueue.unlimitedDeclaration, retryQueue.unlimitedDeclaration.asClassic].map {
        QueueRequest.declare($0)
      }
      #expect(setup.requests == [.declarePassive(retryQueue.name)] + declares.prefix(responses.count))
      #expect(setup.events == [])
      #expect(queues.cachedResult(for: target) == .success("q.retry.10000ms"))
    }
  }

  @Test func `refuses an existing delay queue that would not dead-letter its tasks in time`() throws {
    var queues = KnownQueues()
    let mismatchError = mismatch("x-message-ttl")
    _ = try setUp(target, [nil, mismatchError, mismatchError], &queues)
    #expect(queues.cachedResult(for: target) == .failure(mismatchError))
  }

  @Test func `declares a classic queue when the broker refuses a quorum queue, and says so once`() throws {
    var queues = KnownQueues()
    let first = try setUp(target, [missing, error(.unsupported, "no such type"), nil], &queues)
    #expect(
      first.requests.dropFirst() == [
        .declare(retryQueue.unlimitedDeclaration), .declare(retryQueue.unlimitedDeclaration.asClassic),
      ])
    #expect(first.events == [.fellBackToClassic(queue: "q.retry.10000ms", reason: "no such type")])
    let other = DelayQueue.retry(of: "q", after: .seconds(20))
    let second = try setUp(.delayQueue(other), [missing, error(.unsupported, "no such type"), nil], &queues)
    #expect(second.requests.last == .declare(other.declaration.asClassic))
    #expect(second.events == [])
  }

  @Test func `reports once that a broker other than RabbitMQ may ignore the queue's type`() throws {
    var queues = KnownQueues()
    let events = try setUp(target, [missing, nil], &queues, on: "LavinMQ 2.4.0").events
    #expect(events == [.mayIgnoreQuorumArguments(queue: "q.retry.10000ms", serverVersion: "LavinMQ 2.4.0")])
    queues.forgetAll()
    try expect(setUp(target, [nil, nil], &queues, on: "LavinMQ 2.4.0").events, equals: [])
  }

  @Test func `tries no other name when the user lacks the permission for a delay queue`() throws {
    for responses in [[error(.accessRefused, "no")], [missing, error(.accessRefused, "no")]] {
      var queues = KnownQueues()
      _ = try setUp(target, responses, &queues)
      #expect(queues.cachedResult(for: target) == .failure(error(.accessRefused, "no")))
    }
  }

  @Test(arguments: [("3.13.7", false), ("4.0.5", true), ("4.2.1", true), ("4.3.0", false)])
  func `a new retry queue has no delivery limit only where readings count towards one`(
    version: String, isUnlimited: Bool
  ) throws {
    var queues = KnownQueues()
    let setup = try setUp(target, [missing, nil], &queues, on: "RabbitMQ \(version)")
    #expect(
      setup.requests.last == .declare(isUnlimited ? retryQueue.unlimitedDeclaration : retryQueue.declaration))
  }

  @Test(arguments: ["4.0.5", "4.3.0"])
  func `uses an existing retry queue with or without a delivery limit`(version: String) throws {
    var queues = KnownQueues()
    let setup = try setUp(
      target, [nil, mismatch("x-delivery-limit"), nil], &queues, on: "RabbitMQ \(version)")
    #expect(setup.requests.contains(.declare(retryQueue.declaration)))
    #expect(setup.requests.contains(.declare(retryQueue.unlimitedDeclaration)))
    #expect(queues.cachedResult(for: target) == .success(retryQueue.name))
  }

  @Test func `declares a quorum queue again when the first attempt failed with a temporary error`() throws {
    var queues = KnownQueues()
    _ = try setUp(target, [missing, error(.unavailable)], &queues)
    #expect(queues.cachedResult(for: target) == .failure(error(.unavailable)))
    let setup = try setUp(target, [missing, nil], &queues)
    #expect(setup.requests[1] == .declare(retryQueue.unlimitedDeclaration))
  }

  @Test func `uses an existing failed queue as it is and declares a missing one`() throws {
    var queues = KnownQueues()
    try expect(setUp(.failedQueue("f"), [nil], &queues).requests, equals: [.declarePassive("f")])
    let setup = try setUp(.failedQueue("g.failed"), [missing, nil], &queues)
    #expect(
      setup.requests[1]
        == .declare(QueueSetup.failedQueueDeclaration("g.failed", version: BrokerVersion(major: 4, minor: 0)))
    )
    #expect(queues.cachedResult(for: .failedQueue("g.failed")) == .success("g.failed"))
  }

  @Test func `a queue for tasks is new exactly if it was missing`() throws {
    let cases: [(QueueSetup.Target, responses: [AMQPError?], isNew: Bool)] = [
      (.queue("q"), [nil], false), (.queue("q"), [missing, nil], true),
      (.queue("q"), [missing, mismatch("x-queue-type")], true),
      (.failedQueue("f"), [nil], false), (.failedQueue("f"), [missing, nil], true),
      (target, [nil, nil], false), (target, [missing, nil], true),
      (target, [missing, error(.unsupported), nil], true),
    ]
    for (target, responses, isNew) in cases {
      var queues = KnownQueues()
      queues.beginSetup(of: target, serverVersion: "RabbitMQ 4.0.5")
      let found = responses.compactMap { queues.handleResponse(error: $0) }
      #expect(found.map(\.isNew) == [isNew], "\(target), \(responses)")
    }
  }

  @Test func `uses a queue that another program has declared at the same time`() throws {
    let mismatchError = mismatch("x-expires")
    for target in [target, .failedQueue("f")] {
      var queues = KnownQueues()
      _ = try setUp(target, [missing, mismatchError], &queues)
      #expect(throws: Never.self) { try queues.cachedResult(for: target)?.get() }
      #expect(queues.cachedResult(for: target) != nil)
    }
  }

  @Test func `declares a work queue without a type only if the broker refuses the default queue`() throws {
    for refusal in [error(.unsupported), error(.preconditionFailed)] {
      var queues = KnownQueues()
      let setup = try setUp(.queue("q"), [missing, refusal, nil], &queues)
      #expect(setup.requests.last == .declare(Queue(name: "q")))
      #expect(setup.events == [.created(queue: "q", type: nil)])
    }
    var queues = KnownQueues()
    _ = try setUp(.queue("q"), [missing, error(.unavailable)], &queues)
    #expect(queues.cachedResult(for: .queue("q")) == .failure(error(.unavailable)))
  }

  @Test func `uses a queue that has other properties, and does not create one that must exist`() throws {
    var queues = KnownQueues()
    _ = try setUp(.queue("q"), [missing, mismatch("x-queue-type")], &queues)
    #expect(queues.cachedResult(for: .queue("q")) == .success("q"))
    try expect(setUp(.existing("r"), [missing], &queues).requests, equals: [.declarePassive("r")])
    guard case .failure(let error) = queues.cachedResult(for: .existing("r")) else { throw missing }
    #expect(error.kind == .notFound)
    #expect(error.detail == "queue 'r' does not exist")
  }

  @Test(arguments: [true, false])
  func `takes a queue for new once after its own unanswered declare`(isConnectionLost: Bool) throws {
    let delayQueue = DelayQueue.delay(of: "q", by: .seconds(60), in: ISOWeek(secondsSince1970: 1_800_000_000))
    var queues = KnownQueues()
    var created: [DelayQueue] = []
    queues.didCreateDelayQueue = { created.append($0) }
    for target in [QueueSetup.Target.delayQueue(delayQueue), .queue("q.failed")] {
      queues.beginSetup(of: target, serverVersion: "RabbitMQ 4.0.5")
      queues.handleResponse(error: missing)
      if isConnectionLost { queues.forgetAll() } else { queues.handleResponse(error: error(.timedOut)) }
    }
    for expectedEvents in [[QueueSetupEvent.created(queue: "q.failed", type: .quorum)], []] {
      _ = try setUp(.delayQueue(delayQueue), [nil, nil], &queues)
      #expect(created == [delayQueue])
      let setup = try setUp(.queue("q.failed"), [nil], &queues)
      #expect(setup.events == expectedEvents)
    }
  }

  @Test func `does not take a queue for new after a refused declare or an unanswered passive declare`() throws
  {
    for responses in [[missing, error(.accessRefused)], [error(.timedOut)]] {
      var queues = KnownQueues()
      _ = try setUp(.queue("q"), responses, &queues)
      let setup = try setUp(.queue("q"), [nil], &queues)
      #expect(setup.events == [])
    }
  }
}
