internal import AMQP
internal import SystemSupport

/// A cache of the queues that messages need, which runs one `QueueSetup` at a time to fill itself.
///
/// The cache does no I/O. Its owner sends `pendingRequest`, and passes the broker's response to
/// `handleResponse(error:failureTimeToLive:)`.
struct KnownQueues {
  typealias Target = QueueSetup.Target

  /// The name of the queue to publish to, or the reason why there is none.
  ///
  /// The error is of the kind `notFound` if the queue is missing and may not be created.
  typealias LookupResult = Result<String, AMQPError>

  private struct Entry {
    let result: LookupResult
    let expiry: Instant
  }

  /// The results of finished setups.
  ///
  /// This is a class that is created on demand, because most messages need no setup, and the Swift runtime takes a
  /// tenth of the time of a single publish to instantiate the dictionary's type.
  private final class Cache {
    var entries: [Target: Entry] = [:]
  }

  /// How long a result that may change soon is cached, which limits the requests when there are many messages.
  static let shortTimeToLive: Duration = .seconds(1)
  /// The number of entries from which the expired entries are removed.
  ///
  /// The cache would otherwise grow without limit, because each RPC call has a reply queue of its own.
  private static let cachePruneThreshold: Int = 1000

  var report: (QueueSetupEvent) -> Void = { _ in }
  /// Gets each queue for `publish --delay` that a setup has created under its current name.
  var didCreateDelayQueue: (DelayQueue) -> Void = { _ in }
  private var cache: Cache?
  /// The setup that awaits a response.
  private var setup: QueueSetup?
  private var reportedWarnings: Set<QueueSetupEvent.Warning> = []
  /// The queues that the broker may have created although their declares have failed, and that a later setup takes for new.
  private var unansweredCreations: [QueueSetup.ResolvedQueue] = []

  /// Returns the result for a target, or nil if the target needs a setup.
  func cachedResult(for target: Target) -> LookupResult? {
    guard let entry = cache?.entries[target], !entry.expiry.hasPassed else { return nil }
    return entry.result
  }

  /// The request whose response the running setup awaits, or nil if no setup is running.
  var pendingRequest: QueueRequest? {
    guard case .send(let request) = setup?.nextStep else { return nil }
    return request
  }

  mutating func forget(_ target: Target) { cache?.entries[target] = nil }

  /// Empties the cache, and abandons the running setup.
  mutating func forgetAll() {
    recordUnansweredCreation()
    cache = nil
    setup = nil
  }

  /// Begins the setup of a target, at a broker that reports this product and version.
  mutating func beginSetup(of target: Target, serverVersion: String) {
    setup = QueueSetup(target, serverVersion: serverVersion)
  }

  /// Passes the response to `pendingRequest` to the running setup; `error` is nil if the request has succeeded.
  ///
  /// - Returns: The queue, if this response has completed its setup.
  @discardableResult
  mutating func handleResponse(
    error: AMQPError?, failureTimeToLive: Duration = shortTimeToLive
  ) -> QueueSetup.ResolvedQueue? {
    guard let setup else { return nil }
    let cache = self.cache ?? Cache()
    self.cache = cache
    if error?.isTransient == true { recordUnansweredCreation() }
    setup.recordResponse(error: error)
    if cache.entries.count >= Self.cachePruneThreshold {
      cache.entries = cache.entries.filter { !$0.value.expiry.hasPassed }
    }
    switch setup.nextStep {
    case .send:
      return nil
    case .failed(let setupError):
      self.setup = nil
      cache.entries[setup.target] = Entry(result: .failure(setupError), expiry: .after(failureTimeToLive))
      return nil
    case .ready(var queue):
      self.setup = nil
      if let index = unansweredCreations.firstIndex(where: { $0.name == queue.name }) {
        let creation: QueueSetup.ResolvedQueue = unansweredCreations.remove(at: index)
        queue.isNew = true
        queue.event = queue.event ?? creation.event
      }
      let expiry: Instant = queue.timeToLive.map { .after($0) } ?? .never
      cache.entries[setup.target] = Entry(result: .success(queue.name), expiry: expiry)
      if let event = queue.event { reportUnlessRepeated(event) }
      if queue.isNew, let delayQueue = DelayQueue(name: queue.name), delayQueue.purpose == .delay {
        didCreateDelayQueue(delayQueue)
      }
      return queue
    }
  }

  private mutating func recordUnansweredCreation() {
    guard let queue = setup?.pendingCreation, !unansweredCreations.contains(where: { $0.name == queue.name })
    else { return }
    unansweredCreations.append(queue)
  }

  private mutating func reportUnlessRepeated(_ event: QueueSetupEvent) {
    if let warning = event.warning, !reportedWarnings.insert(warning).inserted { return }
    report(event)
  }
}
