internal import AMQP
internal import WorkQueue

/// The state of a task in a table, whose raw value is its name there, in the order of `peek --all`.
enum ListedState: String, CaseIterable {
  case running
  case waiting
  case retry
  case delayed
  case parked

  init(_ role: QueueFamily.Role) {
    switch role {
    case .work: self = .waiting
    case .retry: self = .retry
    case .delay: self = .delayed
    case .failed: self = .parked
    }
  }

  /// The name of the state in JSON, which is the key that counts it in `status --summary`.
  var jsonName: String { self == .retry ? JSONKey.scheduled.rawValue : rawValue }
  /// The state in a sentence, after "is" or "are".
  var phrase: String { self == .retry ? "scheduled for retry" : rawValue }
  var hasDueTime: Bool { self == .retry || self == .delayed }
}

extension QueueFamily.Member {
  /// Returns when this retry or delay queue lets a task go, in seconds since 1970, if the task says when it has arrived.
  func dueTime(of task: Message) -> Int? {
    let failureTime = role == .retry ? LastFailure(headers: task.properties.headers).lastFailureTime : nil
    // Some clients write milliseconds into the timestamp.
    guard let delay, let arrivalTime = failureTime ?? task.properties.timestamp,
      arrivalTime < PeekReport.startOfYear10000
    else { return nil }
    return Int(arrivalTime) + Int(delay.components.seconds)
  }
}
