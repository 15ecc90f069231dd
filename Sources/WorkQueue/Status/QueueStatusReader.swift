package import AMQP
internal import SystemSupport

/// Reads the status of the queues in some `QueueFamily` values by passive declares, which create nothing.
///
/// The broker logs an error for each passive declare of a missing queue. So a reader that is used repeatedly declares
/// only the queues that existed last time, and searches for new queues once in each `discoveryInterval`.
package struct QueueStatusReader {
  private typealias ResponsesByQueue = [String: QueueResponse]

  private static let discoveryInterval: Duration = .seconds(10)

  private let families: [QueueFamily]
  private let reportsAccessErrors: Bool
  private let verifiesEmptyQueues: Bool
  private var nextDiscoveryTime: Instant = .past
  /// For each family, the work queue and the other members that existed at the last snapshot.
  private var knownMembers: [[QueueFamily.Member]] = []

  /// Creates a reader for some families.
  ///
  /// Unless `reportsAccessErrors` is set, a queue that `isRefusedGuess` counts as missing.
  ///
  /// Without `verifiesEmptyQueues`, a quorum queue that has no leader looks empty; see
  /// `Connection.verifiedStatus(ofQueue:response:on:)`.
  package init(families: [QueueFamily], reportsAccessErrors: Bool = false, verifiesEmptyQueues: Bool = true) {
    self.families = families
    self.reportsAccessErrors = reportsAccessErrors
    self.verifiesEmptyQueues = verifiesEmptyQueues
  }

  /// Returns the snapshots of `readFamilies(on:)` as one list, in which each queue occurs only once.
  package mutating func readQueues(on connection: inout Connection) throws(AMQPError) -> [QueueSnapshot] {
    Self.distinctSnapshots(in: try readMembers(on: &connection).joined())
  }

  /// Returns the snapshots of some families without repetitions, because families can share a failed queue.
  package static func distinctSnapshots(in allSnapshots: some Sequence<QueueSnapshot>) -> [QueueSnapshot] {
    var seenNames: Set<String> = []
    var snapshots: [QueueSnapshot] = []
    for snapshot in allSnapshots {
      let isNew = seenNames.insert(snapshot.member.name).inserted
      if isNew { snapshots.append(snapshot) }
    }
    return snapshots
  }

  /// Returns a snapshot for each family, which must include its work queue.
  ///
  /// `connection` is replaced with a new connection if a queue is unavailable, because the broker may have closed it.
  package mutating func readFamilies(on connection: inout Connection) throws(AMQPError) -> [FamilySnapshot] {
    try readMembers(on: &connection).map { FamilySnapshot(work: $0[0], related: Array($0.dropFirst())) }
  }

  /// Returns, for each family, the snapshot of the work queue even if it is missing, and then the existing other queues.
  private mutating func readMembers(on connection: inout Connection) throws(AMQPError) -> [[QueueSnapshot]] {
    let isDiscoveryDue = nextDiscoveryTime.hasPassed
    if isDiscoveryDue {
      knownMembers = families.map(\.members)
      nextDiscoveryTime = .after(Self.discoveryInterval)
    }
    var responses: ResponsesByQueue = [:]
    try declarePassive(knownMembers.joined().map(\.name), into: &responses, on: &connection)
    if isDiscoveryDue { try discoverRetryQueues(into: &responses, on: &connection) }

    var snapshotsByFamily: [[QueueSnapshot]] = []
    for members in knownMembers {
      var snapshots: [QueueSnapshot] = []
      for member in Set(members).sorted() {
        let snapshot = try read(member, response: responses[member.name], on: &connection)
        if !snapshot.isMissing || member.role == .work { snapshots.append(snapshot) }
      }
      snapshotsByFamily.append(snapshots)
    }
    knownMembers = snapshotsByFamily.map { $0.map(\.member) }
    return snapshotsByFamily
  }

  /// Declares the retry queues of each family in the order of their delays, up to the first delay that has no queue.
  private mutating func discoverRetryQueues(
    into responses: inout ResponsesByQueue, on connection: inout Connection
  ) throws(AMQPError) {
    for (index, family) in families.enumerated() {
      for retryQueues in family.retryQueuesByDelay {
        let names = retryQueues.map(\.name)
        try declarePassive(names, into: &responses, on: &connection)
        knownMembers[index] += retryQueues
        if names.allSatisfy({ isMissing(responses[$0]) }) { break }
      }
    }
  }

  /// Sends passive declares until `responses` has a response for each name.
  private func declarePassive(
    _ names: [String], into responses: inout ResponsesByQueue, on connection: inout Connection
  ) throws(AMQPError) {
    while true {
      let remainingNames = names.filter { responses[$0] == nil }
      if remainingNames.isEmpty { return }
      let newResponses = try connection.declarePassive(queues: remainingNames)
      responses.merge(newResponses) { _, new in new }
      let isAnyQueueUnavailable = newResponses.values.contains {
        if case .failure(let error) = $0 { error.kind == .unavailable } else { false }
      }
      if isAnyQueueUnavailable { connection = try .open(to: connection.address, options: connection.options) }
    }
  }

  /// Returns whether a response says that the queue does not exist, or that the user has no permission for it.
  private func isMissing(_ response: QueueResponse?) -> Bool {
    if case .failure(let error) = response {
      [.notFound, .accessRefused].contains(error.kind)
    } else {
      false
    }
  }

  private func isKnown(_ member: QueueFamily.Member) -> Bool {
    families.contains { $0.knownNames.contains(member.name) }
  }

  private func read(
    _ member: QueueFamily.Member, response: QueueResponse?, on connection: inout Connection
  ) throws(AMQPError) -> QueueSnapshot {
    if !verifiesEmptyQueues, case .success(let status) = response {
      return QueueSnapshot(member: member, status: status)
    }
    do throws(AMQPError) {
      let status = try Connection.verifiedStatus(ofQueue: member.name, response: response, on: &connection)
      return QueueSnapshot(member: member, status: status)
    } catch {
      switch error.kind {
      case .accessRefused where member.role != .work && !isKnown(member):
        var snapshot = QueueSnapshot(member: member, status: nil, error: reportsAccessErrors ? error : nil)
        snapshot.isRefusedGuess = true
        return snapshot
      case .unavailable, .locked, .accessRefused:
        // The error concerns only this queue, and the snapshots of the other queues are still of interest.
        return QueueSnapshot(member: member, status: nil, error: error)
      default: throw error
      }
    }
  }
}
