/// Decides what it means that a command has succeeded without reading the task on its stdin.
///
/// Most such commands expect an argument, but some are triggers that need no task. So the doubt alone stops a worker only
/// where a person has typed its command (`Command.Options.UnreadStdinResponse`).
struct UnreadStdinRule {
  /// The response that is still due; nil after the note, or after a command has shown that it reads its tasks.
  private var response: Command.Options.UnreadStdinResponse?
  private let parkingReason: String?

  init(_ options: Command.Options) {
    response = options.unreadStdinResponse
    parkingReason = options.unreadStdinReason
  }

  /// Records that a process has finished while `others` are running.
  ///
  /// - Returns: The result that replaces a success of the process; nil if a success counts.
  mutating func judge(_ process: TaskProcess, beside others: [TaskProcess]) -> RunResult? {
    guard let hasRead = process.child.hasReadStdin else { return nil }
    if response == .stop {
      guard hasRead || others.contains(where: { $0.child.hasReadStdin == true }) else { return .stdinUnread }
      response = nil
    }
    return hasRead ? nil : parkingReason.map(RunResult.invalidTask)
  }

  /// Returns whether the note is due for a process whose success counts, which it is only once.
  mutating func takeNote(about process: TaskProcess) -> Bool {
    guard response == .note, process.child.hasReadStdin == false else { return false }
    response = nil
    return true
  }
}
