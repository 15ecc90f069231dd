internal import AMQP

/// Interprets the broker's responses while a client takes or tests the `ReadingLock` of one queue; it does no I/O.
///
/// A refusal that the broker cannot encode (`UnencodableReply`) may be a 405 or a 403. To tell them apart, the client
/// then repeats its request with a test lock, which has the same form, but which no other client has.
struct ReadingLockAttempt {
  enum Outcome {
    /// No other client has the lock, and the broker has given this response.
    case granted(Queue.Status)
    /// The broker refuses the lock although nobody may have it, as for a missing permission or a limit on queues.
    case refused(AMQPError)
    /// Another client has the lock.
    case taken(retryDelay: Duration)
    /// The client must repeat its request now, for which `lock` has changed to a test lock.
    case unclear
  }

  let queue: String
  private var testLockName: String?
  private var isKnownToBePermitted: Bool = false
  private var backoff: Backoff = Backoff(from: .milliseconds(20), to: .milliseconds(500))

  init(for queue: String) { self.queue = queue }

  /// The exclusive queue for the next request.
  var lock: Queue { .exclusive(named: testLockName ?? RelatedQueueNames.readingLock(for: queue)) }
  /// Whether `lock` is a test lock.
  var isTesting: Bool { testLockName != nil }

  /// Takes the response to a request that has declared or tested `lock`.
  mutating func record(_ response: QueueResponse) -> Outcome {
    let wasTesting: Bool = testLockName.take() != nil
    switch response {
    case .success where wasTesting:
      isKnownToBePermitted = true
      // The broker logs up to 24 KB for each refusal that it cannot encode.
      backoff = Backoff(from: .milliseconds(100), to: .seconds(2))
      return .taken(retryDelay: backoff.nextDelay())
    case .success(let status):
      return .granted(status)
    case .failure(let refusal):
      return wasTesting ? .refused(refusal) : interpret(refusal)
    }
  }

  private mutating func interpret(_ refusal: AMQPError) -> Outcome {
    if refusal.mayBeCausedByName, !isKnownToBePermitted {
      testLockName = RelatedQueueNames.readingLock(for: queue, salt: String(UInt64.random(in: 0 ... .max)))
      return .unclear
    }
    let isTaken: Bool = refusal.kind == .locked || refusal.mayBeCausedByName
    return isTaken ? .taken(retryDelay: backoff.nextDelay()) : .refused(refusal)
  }
}
