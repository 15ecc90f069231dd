/// The value of a queue's `x-queue-type`, which is no enum because a broker may have further types.
package struct QueueType: RawRepresentable, Hashable, Sendable {
  package static let classic: QueueType = QueueType(rawValue: "classic")
  package static let quorum: QueueType = QueueType(rawValue: "quorum")
  package static let stream: QueueType = QueueType(rawValue: "stream")

  package let rawValue: String

  package init(rawValue: String) { self.rawValue = rawValue }
}

extension FieldTable {
  /// The type that these queue arguments request; nil leaves the choice to the virtual host.
  package var queueType: QueueType? {
    get { self["x-queue-type"]?.text.map(QueueType.init) }
    set { self["x-queue-type"] = newValue.map { .text($0.rawValue) } }
  }
}
