internal import AMQP
internal import SystemSupport

/// Makes a worker reachable for `ps`, `cancel` and `pause`: by an exclusive queue on the connection that carries its tasks.
///
/// 1. It begins when the worker has consumed for a second, so that short runs declare nothing.
/// 2. A refusal is reported once, and nothing is tried again by this process; an outage is no refusal.
struct ControlListener {
  private static let startDelay = Duration.seconds(1)

  private let workQueue: String
  private let report: (WorkerEvent) -> Void
  private var isEnabled: Bool
  /// Its queue on this connection; empty without one.
  private var controlQueueName = ""
  /// What must be answered before it listens; the first one is on the way, or has had no answer on this connection.
  private var pendingRequests: [QueueRequest] = []
  /// When to begin; `never` while the worker does not consume, and afterwards.
  private(set) var startTime = Instant.never

  init(workQueue: String, isEnabled: Bool, report: @escaping (WorkerEvent) -> Void) {
    self.workQueue = workQueue
    self.report = report
    self.isEnabled = isEnabled
  }

  /// The worker consumes for the first time on a connection.
  mutating func scheduleStart() { if isEnabled { startTime = .after(Self.startDelay) } }

  /// The connection is gone, and the queue with it.
  mutating func handleDisconnect(_ error: AMQPError?) {
    // It carries tasks: what may have ended it is not tried again. The broker also closes a connection that opens too many
    // channels.
    if let error, !pendingRequests.isEmpty && error.isCausedByRequest || error.reason == .channelLimit {
      disable(reason: error.detail)
    }
    (controlQueueName, pendingRequests, startTime) = ("", [], .never)
  }

  /// Declares the queue when it is time.
  mutating func declareControlQueue(on connection: Connection?) {
    guard let connection else { return }
    startTime = .never
    controlQueueName = "\(workQueue).worker.\(String(UInt32.random(in: 0x1000_0000...(.max)), radix: 16))"
    // The virtual host's default type may be another.
    var queue = Queue(name: controlQueueName, arguments: ["x-queue-type": .text("classic")])
    (queue.isDurable, queue.isExclusive) = (false, true)
    pendingRequests = [.declare(queue)]
    for key in [
      ControlRequest.routingKey(forQueue: self.workQueue), ControlRequest.routingKey(forQueue: nil),
    ] {
      pendingRequests.append(.bind(controlQueueName, exchange: ControlRequest.exchange, routingKey: key))
    }
    sendNextRequestOrListen(on: connection)
  }

  func isAwaitingResponse(to question: QueueRequest) -> Bool { pendingRequests.first == question }

  /// Takes the answer to its question, and goes on.
  mutating func handleResponse(_ answer: Result<Queue.Status, AMQPError>, on connection: Connection?) {
    guard let connection else { return }
    if case .failure(let error) = answer {
      // The answer may still come, and be the end of the connection.
      if error.kind != .timedOut { disable(reason: error.detail) }
      return
    }
    pendingRequests.removeFirst()
    sendNextRequestOrListen(on: connection)
  }

  /// Asks the next question, and listens after the last one.
  private mutating func sendNextRequestOrListen(on connection: Connection) {
    do throws(AMQPError) {
      guard let question = pendingRequests.first else { return try connection.listen(on: controlQueueName) }
      try connection.send(question)
    } catch { disable(reason: error.detail) }  // a name is too long, or there are too few channels
  }

  /// The broker has ended it; if only the queue was deleted, by a clean-up, it begins again.
  mutating func handleConsumerCancelled(error: AMQPError?) {
    if let error { return disable(reason: error.detail) }
    (controlQueueName, pendingRequests, startTime) = ("", [], .after(Self.startDelay))
  }

  private mutating func disable(reason: String) {
    if isEnabled { report(.controlUnavailable(reason)) }
    (controlQueueName, pendingRequests, isEnabled, startTime) = ("", [], false, .never)
  }
}
