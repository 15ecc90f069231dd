internal import AMQP
internal import SystemSupport

/// A fact about a queue that was set up, to report to users.
package enum QueueSetupEvent: Equatable, Sendable {
  /// There was no such work queue: it was created.
  case created(queue: String)
  /// The broker refuses quorum queues like this one, for the reason it gives: a classic one is used.
  case fellBackToClassic(queue: String, reason: String)
  /// The broker is not RabbitMQ: it accepts the arguments of quorum queues, and may ignore them.
  case mayIgnoreQuorumArguments(queue: String, serverVersion: String)
  /// The user may not configure the queue, for the reason the broker gives: that of workq 1.0 is used.
  case fellBackToLegacyName(queue: String, legacyName: String, reason: String)

  /// Equal for events that need no second report; nil if each does.
  fileprivate var reportOnceKey: Int? {
    switch self {
    case .created: nil
    case .fellBackToClassic: 0
    case .mayIgnoreQuorumArguments: 1
    case .fellBackToLegacyName: 2
    }
  }
}

/// What is known about the queues of messages; it finds out about one of them at a time.
struct KnownQueues {
  typealias Target = QueueSetup.Target

  /// The name of the queue that messages are published to, or why there is none: `notFound` if it must exist.
  typealias LookupResult = Result<String, AMQPError>

  /// Limits the questions when there are many messages.
  static let shortTimeToLive = Duration.seconds(1)
  /// From this number on, answers that have expired are removed: each call has a reply queue of its own.
  private static let cachePruneThreshold = 1000

  var report: (QueueSetupEvent) -> Void = { _ in }
  /// An object, because most messages need no answers, and the runtime takes a tenth of a publish's time to make their type.
  private final class Cache {
    var entries: [Target: (answer: LookupResult, expiry: Instant)] = [:]
  }
  private var cache: Cache?
  private var setup: QueueSetup?
  private var reportedEventKeys: Set<Int> = []

  /// - Returns: nil when it must be found out.
  func cachedResult(for target: Target) -> LookupResult? {
    guard let (answer, expiry) = cache?.entries[target], !expiry.hasPassed else { return nil }
    return answer
  }

  mutating func forget(_ target: Target) { cache?.entries[target] = nil }

  mutating func forgetAll() { (cache, setup) = (nil, nil) }

  /// The question that the broker has to answer; nil when there is none.
  var pendingRequest: QueueRequest? {
    guard case .send(let question) = setup?.nextStep else { return nil }
    return question
  }

  /// Begins to find out about a target, at a broker that reports this product and version.
  mutating func beginSetup(of target: Target, serverVersion broker: String) {
    setup = QueueSetup(target, serverVersion: broker)
  }

  /// Takes the answer to the question; nil means yes.
  ///
  /// - Returns: The queue, if this answer has completed its setup.
  @discardableResult
  mutating func handleResponse(error refusal: AMQPError?, failureTimeToLive lease: Duration = shortTimeToLive)
    -> QueueSetup.ResolvedQueue?
  {
    guard let setup else { return nil }
    let known = cache ?? Cache()
    self.cache = known
    setup.recordResponse(error: refusal)
    if known.entries.count >= Self.cachePruneThreshold {
      known.entries = known.entries.filter { !$0.value.expiry.hasPassed }
    }
    switch setup.nextStep {
    case .send: return nil
    case .failed(let error):
      self.setup = nil
      known.entries[setup.target] = (.failure(error), .after(lease))
      return nil
    case .ready(let found):
      self.setup = nil
      known.entries[setup.target] = (.success(found.name), found.timeToLive.map { .after($0) } ?? .never)
      guard let event = found.event else { return found }
      if event.reportOnceKey.map({ reportedEventKeys.insert($0).inserted }) ?? true { report(event) }
      return found
    }
  }
}
