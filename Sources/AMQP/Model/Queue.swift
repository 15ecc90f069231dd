/// The name and the properties with which a queue is declared.
///
/// If the queue exists, the broker accepts the declaration only if the properties are the same.
package struct Queue: Equatable, Sendable {
  package var name: String
  /// Whether the queue itself survives a restart of the broker.
  package var isDurable: Bool = true
  /// Whether the broker deletes the queue when its last consumer is gone.
  package var isAutoDelete: Bool = false
  /// Whether only the declaring connection may use the queue, which the broker deletes when that connection ends.
  package var isExclusive: Bool = false
  /// The `x-` arguments, which set the queue's type, its limits and its dead-lettering.
  package var arguments: FieldTable = FieldTable()

  package init(name: String, type: QueueType? = nil, arguments: FieldTable = FieldTable()) {
    self.name = name
    self.arguments = arguments
    if let type { self.arguments.queueType = type }
  }

  /// The broker's response to a declare (`queue.declare-ok`).
  ///
  /// The responses to other queue requests have an empty name and no consumers. After a purge or a delete, `readyCount`
  /// is the number of tasks that were removed.
  package struct Status: Equatable, Sendable {
    package let name: String
    /// The number of tasks that are ready for delivery, which does not include unacked tasks.
    package var readyCount: UInt32
    package var consumerCount: UInt32
    /// Whether both counts are zero, and came so late that they may only mean that a quorum queue's leader is slow.
    package var mayBeFalselyEmpty: Bool = false
  }
}
