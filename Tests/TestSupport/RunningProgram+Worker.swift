import Foundation

extension RunningProgram {
  /// Waits until a `--verbose` worker reports that it has started the task with this number.
  public func waitForStart(of task: Int) throws {
    try waitUntil("task \(task) starts (so far: \(output)\(error))", within: 120) { hasStarted(task) }
  }

  /// Waits until the state that a worker prints on SIGUSR1 contains `text`.
  public func waitForState(_ text: String) throws {
    try waitUntil("the state has '\(text)' (so far: \(error))") {
      signal(SIGUSR1)
      return error.split(separator: "\n").contains { $0.contains(", consuming '") && $0.containsWhole(text) }
    }
  }

  public func hasStarted(_ task: Int) -> Bool {
    error.split(separator: "\n").contains { $0.hasPrefix("workq: [\(task)] ") && $0.contains(": started") }
  }
}
