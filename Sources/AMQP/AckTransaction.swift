internal import CRabbitMQ

/// Writes all acks, nacks and rejects of a channel, and owns the transaction that keeps deliveries from timing out.
///
/// Up to RabbitMQ 4.2, a channel closes itself when its oldest unacked delivery exceeds `consumer_timeout`
/// (`evaluate_consumer_timeout` in `rabbit_channel`). An ack in an open transaction takes the delivery off the channel's
/// list, but reaches the queue only with `tx.commit`. Such a delivery is *held*: it cannot time out, and the queue still
/// redelivers it when the channel or the broker dies. See `LongTaskTests`.
///
/// 1. **A commit while deliveries are held would delete their tasks.** So every commit follows a rollback, and only
///    final acks, nacks and rejects come between the two. Release builds check this rule, too.
/// 2. One `basic.ack` with the tag 0 and `multiple` holds all deliveries. Naming a tag that is held already would make
///    the broker close the channel.
/// 3. A channel cannot leave transaction mode, so the mode lasts until the session ends. It begins with the first hold,
///    or with `select(to:)`.
/// 4. The broker handles a channel's methods in order, so a round is safe without the responses to earlier rounds. But
///    each rollback sorts all unacked deliveries of the channel. A caller that sends rounds faster than the broker
///    finishes them makes its acks fall behind without bound, and should mind `pendingCommitCount`.
struct AckTransaction {
  private enum State {
    /// The channel is not in transaction mode.
    case unused
    /// The transaction is open, and has nothing in it.
    case empty
    /// The transaction has the ack that holds deliveries, and must not be committed.
    case holding
    /// The transaction was just rolled back, and has only settlements that are final.
    case settling
  }

  private let channel: amqp_channel_t
  private var state: State = .unused
  /// The number of `tx.commit` methods that await their `tx.commit-ok`.
  private(set) var pendingCommitCount: Int = 0

  init(channel: amqp_channel_t) { self.channel = channel }

  /// Whether the channel is in transaction mode.
  var isSelected: Bool { state != .unused }

  /// Records `tx.commit-ok`.
  mutating func didCommit() { pendingCommitCount = max(0, pendingCommitCount - 1) }

  /// Makes settlements take effect, and with `holdsRest` holds all other deliveries of the channel.
  ///
  /// Settlements end an earlier hold, so the caller must pass `holdsRest` for as long as a delivery needs it.
  mutating func write(
    _ settlements: [Delivery.Settlement], holdsRest: Bool, to writer: inout FrameWriter
  ) {
    let needsCommit = isSelected && !settlements.isEmpty
    if needsCommit { rollBack(to: &writer) }
    for settlement in settlements { settle(settlement, to: &writer) }
    if needsCommit { commit(to: &writer) }
    if holdsRest { hold(to: &writer) }
  }

  /// Puts the channel into transaction mode, unless it is in that mode already.
  mutating func select(to writer: inout FrameWriter) {
    guard state == .unused else { return }
    append(AMQP_TX_SELECT_METHOD, amqp_tx_select_t(), to: &writer)
    state = .empty
  }

  private mutating func rollBack(to writer: inout FrameWriter) {
    append(AMQP_TX_ROLLBACK_METHOD, amqp_tx_rollback_t(), to: &writer)
    state = .settling
  }

  private func settle(_ settlement: Delivery.Settlement, to writer: inout FrameWriter) {
    precondition(state == .unused || state == .settling, "a settlement is committed in its own round")
    let tag = settlement.tag.number
    precondition(tag > 0, "only the ack that holds deliveries covers all of them")
    let multiple: amqp_boolean_t = settlement.multiple ? 1 : 0
    switch settlement.disposition {
    case .ack:
      append(AMQP_BASIC_ACK_METHOD, amqp_basic_ack_t(delivery_tag: tag, multiple: multiple), to: &writer)
    case .nackRequeue:
      let nack = amqp_basic_nack_t(delivery_tag: tag, multiple: multiple, requeue: 1)
      append(AMQP_BASIC_NACK_METHOD, nack, to: &writer)
    case .rejectRequeue, .reject:
      let requeue: amqp_boolean_t = settlement.disposition == .rejectRequeue ? 1 : 0
      append(AMQP_BASIC_REJECT_METHOD, amqp_basic_reject_t(delivery_tag: tag, requeue: requeue), to: &writer)
    }
  }

  private mutating func commit(to writer: inout FrameWriter) {
    precondition(state == .settling, "a commit without a rollback would ack the tasks that are running")
    append(AMQP_TX_COMMIT_METHOD, amqp_tx_commit_t(), to: &writer)
    state = .empty
    pendingCommitCount += 1
  }

  private mutating func hold(to writer: inout FrameWriter) {
    precondition(state != .settling, "the ack that holds deliveries must not be committed")
    select(to: &writer)
    append(AMQP_BASIC_ACK_METHOD, amqp_basic_ack_t(delivery_tag: 0, multiple: 1), to: &writer)
    state = .holding
  }

  /// Appends a method; leaving one out could commit a hold, so a failure must not be ignored.
  private func append(
    _ id: amqp_method_number_t, _ fields: some BitwiseCopyable, to writer: inout FrameWriter
  ) {
    var fields = fields
    do throws(AMQPError) {
      try unsafe writer.appendMethod(id, on: channel, fields: &fields)
    } catch {
      preconditionFailure("a method of a few bytes fits into a frame")
    }
  }
}
