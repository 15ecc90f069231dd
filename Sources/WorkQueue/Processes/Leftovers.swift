/// What is left in the process group of a command that has exited.
enum Leftovers: Equatable {
  /// All processes have ended, and have not been reaped yet.
  case zombies
  /// Only sleep(1) is running, as after a script has killed the subshell of its watchdog or heartbeat.
  case sleep
  /// Another program is running; the name is nil if /proc does not show the process.
  case program(name: String?)

  private static let sleepName: String = "sleep"

  /// Classifies the processes of a group that is not empty.
  ///
  /// The name is that of a topmost process, because the children of a script differ from one moment to the next.
  init(_ processes: [ProcessTable.Entry]) {
    let running: [ProcessTable.Entry] = processes.filter { !$0.isZombie }
    let programs: [ProcessTable.Entry] = running.filter { $0.name != Self.sleepName }
    if processes.isEmpty || !programs.isEmpty {
      let pids: Set<Int32> = Set(programs.map(\.pid))
      self = .program(name: programs.filter { !pids.contains($0.parent) }.map(\.name).min())
    } else {
      self = running.isEmpty ? .zombies : .sleep
    }
  }
}
