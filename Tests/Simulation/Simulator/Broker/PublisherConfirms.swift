/// The publisher confirms of one channel, from each publish until its `basic.ack` or `basic.nack` is sent.
struct PublisherConfirms {
  /// One `basic.ack` or `basic.nack`.
  struct Confirm {
    let tag: UInt64
    let isAck: Bool
    var isMultiple = false
  }

  private struct ConfirmedTask {
    let task: TaskRecord
    let sendTime: Time
  }

  /// How long the channel collects confirms before it sends them together.
  static let batchDelay = Time.seconds(0.000_1)

  /// Whether the client has sent `confirm.select`.
  var isEnabled = false
  private var lastTag: UInt64 = 0
  /// The unconfirmed messages by their tags, each with its task if it is a task.
  private var unconfirmed: [UInt64: TaskRecord?] = [:]
  private var confirmedTasks: [ConfirmedTask] = []
  /// The confirms that will be sent together.
  private(set) var batch: [Confirm] = []

  /// Returns the tasks whose confirms the client may not have, given that it received all that was sent before `time`.
  func tasksInDoubt(since time: Time) -> [TaskRecord] {
    unconfirmed.values.compactMap(\.self) + confirmedTasks.filter { $0.sendTime >= time }.map(\.task)
  }

  /// Records a publish, and returns the tag with which it will be confirmed.
  mutating func recordPublish(_ task: TaskRecord?) -> UInt64 {
    lastTag += 1
    if isEnabled { unconfirmed[lastTag] = .some(task) }
    return lastTag
  }

  mutating func addToBatch(_ confirm: Confirm, at now: Time) {
    if let task = unconfirmed.removeValue(forKey: confirm.tag) ?? nil {
      confirmedTasks.append(ConfirmedTask(task: task, sendTime: now + Self.batchDelay))
    }
    batch.append(confirm)
  }

  /// Removes and returns the confirms to send, in which one ack with `multiple` may stand for all earlier tags.
  mutating func takeBatch() -> [Confirm] {
    let confirms = batch
    batch = []
    let firstUnconfirmedTag = unconfirmed.keys.min() ?? lastTag + 1
    guard confirms.count > 1, confirms.allSatisfy(\.isAck),
      let coveringTag = confirms.map(\.tag).filter({ $0 < firstUnconfirmedTag }).max()
    else { return confirms }
    let laterConfirms = confirms.filter { $0.tag > coveringTag }
    return [Confirm(tag: coveringTag, isAck: true, isMultiple: true)] + laterConfirms
  }
}
