internal import WorkQueue

extension UnstoppableProcess {
  /// The warning about the process, for a worker and for `retry --through`.
  var message: String {
    switch self {
    case .foreign(let group):
      "cannot stop a process in group \(group): it belongs to another user"
    case .unkillable(let pid, let name):
      "process \(pid)\(name.map { " (\(Quoted.escaped($0)))" } ?? "") has not ended \(Self.maxKillDuration.formatted) "
        + "after KILL: it may be waiting for a mount or a device"
    }
  }
}
