import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct QueueSetupTests {
  private let waiting = DelayQueue.retry(of: "q", after: .seconds(10))
  private var target: QueueSetup.Target { .delayQueue(waiting) }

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

  /// Answers the questions about a target in turn; nil means yes.
  private func ask(
    _ target: QueueSetup.Target, _ answers: [AMQPError?], _ queues: inout KnownQueues,
    on broker: String = "RabbitMQ 4.0.5"
  ) throws -> (questions: [QueueRequest], events: [QueueSetupEvent]) {
    var (questions, events) = ([QueueRequest](), [QueueSetupEvent]())
    queues.report = { events.append($0) }
    queues.beginSetup(of: target, serverVersion: broker)
    for answer in answers {
      questions.append(try #require(queues.pendingRequest))
      queues.handleResponse(error: answer)
    }
    #expect(queues.pendingRequest == nil)
    return (questions, events)
  }

  @Test func `uses an existing waiting queue that is quorum, classic, or expires at another time`() throws {
    for answers in [[nil], [mismatch("x-expires")], [mismatch("x-queue-type"), nil]] {
      var queues = KnownQueues()
      let made = try ask(target, [nil] + answers, &queues)
      let forms = [waiting.declaration, waiting.declaration.asClassic].map { QueueRequest.declare($0) }
      #expect(made.questions == [.declarePassive(waiting.name)] + forms.prefix(answers.count))
      #expect(made.events == [])
      #expect(queues.cachedResult(for: target) == .success("q.retry.10000ms"))
    }
  }

  @Test func `refuses an existing waiting queue that would not return its tasks`() throws {
    var queues = KnownQueues()
    let refusal = mismatch("x-message-ttl")
    _ = try ask(target, [nil, refusal, refusal], &queues)
    #expect(queues.cachedResult(for: target) == .failure(refusal))
  }

  @Test func `declares a classic queue when the broker refuses a quorum queue, and says so once`() throws {
    var queues = KnownQueues()
    let first = try ask(target, [missing, error(.unsupported, "no such type"), nil], &queues)
    #expect(
      first.questions.dropFirst() == [.declare(waiting.declaration), .declare(waiting.declaration.asClassic)])
    #expect(first.events == [.fellBackToClassic(queue: "q.retry.10000ms", reason: "no such type")])
    let other = DelayQueue.retry(of: "q", after: .seconds(20))
    let second = try ask(.delayQueue(other), [missing, error(.unsupported, "no such type"), nil], &queues)
    #expect(second.questions.last == .declare(other.declaration.asClassic))
    #expect(second.events == [])
  }

  @Test func `reports once that a broker other than RabbitMQ may ignore the queue's type`() throws {
    var queues = KnownQueues()
    let events = try ask(target, [missing, nil], &queues, on: "LavinMQ 2.4.0").events
    #expect(events == [.mayIgnoreQuorumArguments(queue: "q.retry.10000ms", serverVersion: "LavinMQ 2.4.0")])
    queues.forgetAll()
    try expect(ask(target, [nil, nil], &queues, on: "LavinMQ 2.4.0").events, equals: [])
  }

  @Test func `uses the queue name of version 1 when the user lacks permission for the new name`() throws {
    for answers in [[error(.accessRefused, "no")], [missing, error(.accessRefused, "no")]] {
      var queues = KnownQueues()
      let made = try ask(target, answers + [missing, nil], &queues)
      #expect(made.questions.last == .declare(waiting.legacyDeclaration))
      #expect(
        made.events == [
          .fellBackToLegacyName(queue: "q.retry.10000ms", legacyName: "q.retry.10000", reason: "no")
        ])
      #expect(queues.cachedResult(for: target) == .success("q.retry.10000"))
    }
  }

  @Test func `reports the first refusal when the broker refuses both queue names`() throws {
    var queues = KnownQueues()
    _ = try ask(target, [error(.accessRefused, "first"), missing, error(.accessRefused, "second")], &queues)
    #expect(queues.cachedResult(for: target) == .failure(error(.accessRefused, "first")))
  }

  @Test func `declares a quorum queue again when the first attempt failed with a temporary error`() throws {
    var queues = KnownQueues()
    _ = try ask(target, [missing, error(.unavailable)], &queues)
    #expect(queues.cachedResult(for: target) == .failure(error(.unavailable)))
    let made = try ask(target, [missing, nil], &queues)
    #expect(made.questions[1] == .declare(waiting.declaration))
  }

  @Test func `uses an existing failed queue as it is and declares a missing one`() throws {
    var queues = KnownQueues()
    try expect(ask(.failedQueue("f"), [nil], &queues).questions, equals: [.declarePassive("f")])
    let made = try ask(.failedQueue("g.failed"), [missing, nil], &queues)
    #expect(
      made.questions[1]
        == .declare(QueueSetup.failedQueueDeclaration("g.failed", version: BrokerVersion(major: 4, minor: 0)))
    )
    #expect(queues.cachedResult(for: .failedQueue("g.failed")) == .success("g.failed"))
  }

  @Test func `a queue for tasks is new exactly if it was missing`() throws {
    let forbidden = error(.accessRefused)
    let cases: [(QueueSetup.Target, answers: [AMQPError?], isNew: Bool)] = [
      (.queue("q"), [nil], false), (.queue("q"), [missing, nil], true),
      (.queue("q"), [missing, mismatch("x-queue-type")], true),
      (.failedQueue("f"), [nil], false), (.failedQueue("f"), [missing, nil], true),
      (target, [nil, nil], false), (target, [missing, nil], true),
      (target, [missing, error(.unsupported), nil], true),
      (target, [forbidden, nil, nil], false), (target, [forbidden, missing, nil], true),
    ]
    for (target, answers, isNew) in cases {
      var queues = KnownQueues()
      queues.beginSetup(of: target, serverVersion: "RabbitMQ 4.0.5")
      let found = answers.compactMap { queues.handleResponse(error: $0) }
      #expect(found.map(\.isNew) == [isNew], "\(target), \(answers)")
    }
  }

  @Test func `uses a queue that another program has declared at the same time`() throws {
    let refusal = mismatch("x-expires")
    for target in [target, .failedQueue("f")] {
      var queues = KnownQueues()
      _ = try ask(target, [missing, refusal], &queues)
      #expect(throws: Never.self) { try queues.cachedResult(for: target)?.get() }
      #expect(queues.cachedResult(for: target) != nil)
    }
  }

  @Test func `uses a queue that has other properties, and does not create one that must exist`() throws {
    var queues = KnownQueues()
    _ = try ask(.queue("q"), [missing, error(.preconditionFailed)], &queues)
    #expect(queues.cachedResult(for: .queue("q")) == .success("q"))
    try expect(ask(.existing("r"), [missing], &queues).questions, equals: [.declarePassive("r")])
    guard case .failure(let error) = queues.cachedResult(for: .existing("r")) else { throw missing }
    #expect(error.kind == .notFound)
    #expect(error.detail == "queue 'r' does not exist")
  }
}
