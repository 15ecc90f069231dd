internal import AMQP
internal import SystemSupport

/// A fact about a queue that was set up, to report to users.
package enum WaitingQueueEvent: Equatable, Sendable {
  /// There was no such work queue: it was created.
  case created(queue: String)
  /// The broker refuses quorum queues like this one, for the reason it gives: a classic one is used.
  case isClassic(queue: String, reason: String)
  /// The broker is not RabbitMQ: it accepts the arguments of quorum queues, and may ignore them.
  case isUnsafe(queue: String, broker: String)
  /// The user may not configure the queue, for the reason the broker gives: that of workq 1.0 is used.
  case usesFormerName(queue: String, former: String, reason: String)

  /// Equal for events that need no second report; nil if each does.
  fileprivate var kind: Int? {
    switch self {
    case .created: nil
    case .isClassic: 0
    case .isUnsafe: 1
    case .usesFormerName: 2
    }
  }
}

/// What is known about the queues of messages; it finds out about one of them at a time.
struct KnownQueues {
  typealias Target = QueueSetup.Target

  /// The name of the queue that messages are published to, or why there is none: `notFound` if it must exist.
  typealias Answer = Result<String, AMQPError>

  /// Limits the questions when there are many messages.
  static let shortLease = Duration.seconds(1)
  /// From this number on, answers that have expired are removed: each call has a reply queue of its own.
  private static let manyAnswers = 1000

  var report: (WaitingQueueEvent) -> Void = { _ in }
  /// An object, because most messages need no answers, and the runtime takes a tenth of a publish's time to make their type.
  private final class Known {
    var answers: [Target: (answer: Answer, expiry: Instant)] = [:]
  }
  private var known: Known?
  private var setup: QueueSetup?
  private var reported: Set<Int> = []

  /// - Returns: nil when it must be found out.
  func answer(for target: Target) -> Answer? {
    guard let (answer, expiry) = known?.answers[target], !expiry.hasPassed else { return nil }
    return answer
  }

  mutating func forget(_ target: Target) { known?.answers[target] = nil }

  mutating func forgetAll() { (known, setup) = (nil, nil) }

  /// The question that the broker has to answer; nil when there is none.
  var question: Question? {
    guard case .ask(let question) = setup?.step else { return nil }
    return question
  }

  /// Begins to find out about a target, at a broker that reports this product and version.
  mutating func begin(_ target: Target, on broker: String) { setup = QueueSetup(target, on: broker) }

  /// Takes the answer to the question; nil means yes.
  ///
  /// - Returns: The queue, if this answer has completed its setup.
  @discardableResult
  mutating func answered(_ refusal: AMQPError?, lease: Duration = shortLease) -> QueueSetup.Found? {
    guard let setup else { return nil }
    let known = known ?? Known()
    self.known = known
    setup.answered(refusal)
    if known.answers.count >= Self.manyAnswers {
      known.answers = known.answers.filter { !$0.value.expiry.hasPassed }
    }
    switch setup.step {
    case .ask: return nil
    case .failed(let error):
      self.setup = nil
      known.answers[setup.target] = (.failure(error), .after(lease))
      return nil
    case .ready(let found):
      self.setup = nil
      known.answers[setup.target] = (.success(found.name), found.lease.map { .after($0) } ?? .never)
      guard let event = found.event else { return found }
      if event.kind.map({ reported.insert($0).inserted }) ?? true { report(event) }
      return found
    }
  }
}
