package import AMQP
internal import SystemSupport

/// The state of a queue.
package struct QueueReading: Equatable, Sendable {
  package let member: QueueFamily.Member
  /// nil when there is no such queue, or its tasks cannot be counted.
  package let status: Queue.Status?
  /// Why the tasks of an existing queue cannot be counted for now.
  package let error: AMQPError?

  package init(member: QueueFamily.Member, status: Queue.Status?, error: AMQPError? = nil) {
    (self.member, self.status, self.error) = (member, status, error)
  }

  package var isMissing: Bool { status == nil && error == nil }
  /// Whether it has tasks, as far as is known; a consumer may have them, such as another look.
  package var mayHoldTasks: Bool {
    error != nil || status.map { $0.readyCount + $0.consumerCount > 0 } == true
  }
}

/// Looks up families of queues by passive declare, which changes nothing.
///
/// The broker logs each missing queue. So a repeated probe looks for new ones only from time to time.
package struct QueueStatusReader {
  private static let discoveryInterval = Duration.seconds(10)

  private typealias ResponsesByQueue = [String: Result<Queue.Status, AMQPError>]

  private let families: [QueueFamily]
  private let reportsAccessErrors: Bool
  private var nextDiscoveryTime = Instant.past
  /// The members of each family that existed last, and its work queue.
  private var knownMembers: [[QueueFamily.Member]] = []

  /// Looks at these families.
  ///
  /// Without `reportsAccessErrors`, the queues that belong to a work queue count as missing if the user has no permission for
  /// them.
  package init(families: [QueueFamily], reportsAccessErrors: Bool = false) {
    (self.families, self.reportsAccessErrors) = (families, reportsAccessErrors)
  }

  /// The same as `readFamilies(on:)`, and each queue only once.
  package mutating func readQueues(on connection: inout Connection) throws(AMQPError) -> [QueueReading] {
    var names: Set<String> = []
    return try readFamilies(on: &connection).joined().filter { names.insert($0.member.name).inserted }
  }

  /// Of each family the work queue, even if it is missing, followed by its other queues that exist.
  ///
  /// Connects again if the broker closes the connection because of a queue that is unavailable.
  package mutating func readFamilies(on connection: inout Connection) throws(AMQPError) -> [[QueueReading]] {
    let isSearch = nextDiscoveryTime.hasPassed
    if isSearch {
      (knownMembers, nextDiscoveryTime) = (families.map(\.members), .after(Self.discoveryInterval))
    }
    var answers: ResponsesByQueue = [:]
    try declarePassive(knownMembers.joined().map(\.name), into: &answers, on: &connection)
    if isSearch {
      for (index, family) in families.enumerated() {
        for retries in family.retryQueuesByDelay {
          let names = retries.map(\.name)
          try declarePassive(names, into: &answers, on: &connection)
          knownMembers[index] += retries
          guard names.contains(where: { !isMissing(answers[$0]) }) else { break }
        }
      }
    }
    var readings: [[QueueReading]] = []
    for members in knownMembers {
      var present: [QueueReading] = []
      for member in Set(members).sorted() {
        let reading = try read(member, response: answers[member.name], on: &connection)
        if !reading.isMissing || member.role == .work { present.append(reading) }
      }
      readings.append(present)
    }
    knownMembers = readings.map { $0.map(\.member) }
    return readings
  }

  private func declarePassive(
    _ names: [String], into answers: inout ResponsesByQueue, on connection: inout Connection
  ) throws(AMQPError) {
    while case let rest = names.filter({ answers[$0] == nil }), !rest.isEmpty {
      let some = try connection.declarePassive(queues: rest)
      answers.merge(some) { $1 }
      let areDead = some.values.contains {
        if case .failure(let error) = $0 { error.kind == .unavailable } else { false }
      }
      if areDead { connection = try .open(to: connection.address, options: connection.options) }
    }
  }

  private func isMissing(_ answer: Result<Queue.Status, AMQPError>?) -> Bool {
    if case .failure(let error) = answer { [.notFound, .accessRefused].contains(error.kind) } else { false }
  }

  private func read(
    _ member: QueueFamily.Member, response answer: Result<Queue.Status, AMQPError>?,
    on connection: inout Connection
  ) throws(AMQPError) -> QueueReading {
    do throws(AMQPError) {
      let status = try Connection.verifiedStatus(ofQueue: member.name, response: answer, on: &connection)
      return QueueReading(member: member, status: status)
    } catch {
      switch error.kind {
      case .accessRefused where member.role != .work && !reportsAccessErrors:
        return QueueReading(member: member, status: nil)
      // The others are still of interest.
      case .unavailable, .locked, .accessRefused:
        return QueueReading(member: member, status: nil, error: error)
      default: throw error
      }
    }
  }
}

extension Connection {
  /// Time limit of a `basic.get`.
  private static let basicGetTimeout = Duration.seconds(5)

  /// Looks up a queue, and checks by `basic.get` whether it is empty if the broker says so.
  ///
  /// RabbitMQ reports no tasks and no consumers for a quorum queue whose leader is missing, and for one whose leader
  /// does not answer within 250 ms. The connection is opened again if the broker closes it because of the queue.
  /// `answer` is that to a look, if there was one.
  ///
  /// - Returns: nil when there is no such queue.
  /// - Throws: `unavailable` or `locked` when the tasks cannot be counted for now; the connection can still be used.
  package static func verifiedStatus(
    ofQueue name: String, response answer: Result<Queue.Status, AMQPError>? = nil,
    on connection: inout Connection
  ) throws(AMQPError) -> Queue.Status? {
    let status: Queue.Status?
    do throws(AMQPError) {
      status = if let answer { try answer.get() } else { try connection.perform(.declarePassive(name)) }
    } catch  where error.kind == .notFound { return nil }
    guard let status, status.readyCount == 0, status.consumerCount == 0 else { return status }
    let timeout = min(connection.options.rpcTimeout, Self.basicGetTimeout)
    do throws(AMQPError) {
      guard let task = try connection.getTask(of: name, within: timeout) else { return status }
      // Afterwards the queue might not count the returned task yet.
      guard var others = try connection.status(ofQueue: name, retryTimeout: timeout) else { return nil }
      connection.settle(task.tag, as: .nackRequeue)
      others.readyCount += 1
      return others
    } catch {
      switch error.kind {
      case .notFound: return nil
      case .accessRefused: return status
      case .unsupported, .unavailable, .timedOut: break
      default: throw error
      }
      connection = try .open(to: connection.address, options: connection.options)
      // A stream, or a queue with a single active consumer.
      if error.kind == .unsupported { return status }
      throw AMQPError(.unavailable, operation: error.operation, detail: error.detail)
    }
  }

  /// An existing queue's type, found without receiving a task: "classic", "quorum" or "stream".
  ///
  /// Only streams have this argument of a consumer: the others refuse it, and say what they are. The user needs only the
  /// permission to read.
  ///
  /// - Returns: nil when there is no such queue, or a long name has cut the broker's text.
  package func detectType(ofQueue name: String) throws(AMQPError) -> String? {
    try consume(
      queue: name, consumerTag: "", prefetch: 1, manualAck: true,
      arguments: ["x-stream-offset": .text("next")])
    do throws(AMQPError) {
      while let event = try nextEvent(gettingFrom: name, within: options.rpcTimeout) {
        guard case .consumeOK = event else { continue }
        try closeChannel()
        return "stream"
      }
      throw timeoutError(operation: "consume from queue '\(name)'")
    } catch  where [.notFound, .preconditionFailed].contains(error.kind) {
      return error.queueType
    }
  }
}
