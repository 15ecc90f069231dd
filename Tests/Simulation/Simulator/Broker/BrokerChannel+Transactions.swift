/// An ack, a nack or a reject that the queue learns of only with `tx.commit`.
struct UncommittedSettlement {
  let deliveries: [UnackedDelivery]
  let disposition: Disposition
}

/// The methods of the class `tx`, as far as they concern acks; the model has no publishes in a transaction.
extension BrokerChannel {
  /// The deliveries that are unacked for their queues, in the order of their tags.
  var outstanding: [UnackedDelivery] {
    guard let transaction else { return unacked }
    return (unacked + transaction.flatMap(\.deliveries)).sorted { $0.tag < $1.tag }
  }

  /// Handles `tx.select`.
  func handleTransactionSelect() {
    world.log("\(self) begins a transaction")
    if confirms.isEnabled { world.reportViolation("\(self) wants a transaction in confirm mode") }
    transaction = transaction ?? []
    send(.txSelectOk)
  }

  /// Handles `tx.commit`.
  func handleCommit() {
    guard let settlements = transaction else { return world.reportViolation("\(self) has nothing to commit") }
    if settlements.isEmpty { world.reportViolation("\(self) commits an empty transaction") }
    transaction = []
    for settlement in settlements { apply(settlement.disposition, to: settlement.deliveries) }
    send(.txCommitOk)
  }

  /// Handles `tx.rollback`, after which the deliveries can time out again.
  func handleRollback() {
    guard transaction != nil else { return world.reportViolation("\(self) has nothing to roll back") }
    unacked = outstanding
    transaction = []
    send(.txRollbackOk)
  }
}
