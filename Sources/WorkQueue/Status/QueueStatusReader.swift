package import AMQP
internal import SystemSupport

/// Reads the status of the queues in some `QueueFamily` values by passive declares, which create nothing.
///
/// The broker logs an error for each passive declare of a missing queue. So a reader that is used repeatedly declares
/// only the queues that existed last time, and searches for new queues once in each `discoveryInterval`.
package struct QueueStatusReader {
  private static let discoveryInterval: Duration = .seconds(10)

  private let families: [QueueFamily]
  private let reportsAccessErrors: Bool
  private let verifiesEmptyQueues: Bool
  private var nextDiscoveryTime: Instant = .past
  /// The families with only the work queue and the other members that existed at the last snapshot.
  private var knownFamilies: [QueueFamily] = []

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
    return allSnapshots.filter { seenNames.insert($0.member.name).inserted }
  }

  /// Returns a snapshot for each family, which must include its work queue.
  ///
  /// `connection` is replaced with a new connection if a queue is unavailable, because the broker may have closed it.
  package mutating func readFamilies(on connection: inout Connection) throws(AMQPError) -> [FamilySnapshot] {
    try readMembers(on: &connection).map { FamilySnapshot(work: $0[0], related: Array($0.dropFirst())) }
  }

  /// Returns, for each family, the snapshot of the work queue even if it is missing, and then the existing other queues.
  private mutating func readMembers(on connection: inout Connection) throws(AMQPError) -> [[QueueSnapshot]] {
    if nextDiscoveryTime.hasPassed {
      knownFamilies = families
      nextDiscoveryTime = .after(Self.discoveryInterval)
    }
    let discovery: QueueDiscovery = try discover(on: &connection)

    var snapshotsByFamily: [[QueueSnapshot]] = []
    for family in knownFamilies {
      var snapshots: [QueueSnapshot] = []
      for member in discovery.candidates(in: family) {
        let snapshot = try read(member, response: discovery.responses[member.name], on: &connection)
        if !snapshot.isMissing || member.role == .work { snapshots.append(snapshot) }
      }
      snapshotsByFamily.append(snapshots)
    }
    knownFamilies = zip(families, snapshotsByFamily).map { $0.limited(to: $1.map(\.member)) }
    return snapshotsByFamily
  }

  /// Sends passive declares until the discovery of `knownFamilies` is complete.
  private func discover(on connection: inout Connection) throws(AMQPError) -> QueueDiscovery {
    var discovery: QueueDiscovery = QueueDiscovery(families: knownFamilies)
    while true {
      let remainingNames = discovery.remainingNames
      if remainingNames.isEmpty { return discovery }
      let responses = try connection.declarePassive(queues: remainingNames)
      for (name, response) in responses { discovery.record(response, for: name) }
      let isAnyQueueUnavailable = responses.values.contains {
        if case .failure(let error) = $0 { error.kind == .unavailable } else { false }
      }
      if isAnyQueueUnavailable { connection = try connection.openAnother() }
    }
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
      let isGuess = member.role != .work && !families.contains { $0.knownNames.contains(member.name) }
      switch error.kind {
      case .accessRefused where isGuess:
        return QueueSnapshot(
          member: member, status: nil, error: reportsAccessErrors ? error : nil, isRefusedGuess: true)
      case .unavailable, .locked, .accessRefused:
        // The error concerns only this queue, and the snapshots of the other queues are still of interest.
        return QueueSnapshot(member: member, status: nil, error: error)
      default: throw error
      }
    }
  }
}
