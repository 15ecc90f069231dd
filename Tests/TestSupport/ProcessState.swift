import Foundation
import Testing

/// Whether a process is running; false for a zombie.
public func isAlive(_ pid: String) -> Bool {
  let status = try? String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)
  return status.map { !$0.contains("State:\tZ") } ?? false
}

/// Waits until a program uses at most 10 ms of processor time in one second, which a busy loop never does.
public func expectIdle(_ program: RunningProgram) throws {
  try waitUntil("the program is idle", within: 60) {
    let before = try processorTime(of: program.pid)
    usleep(1_000_000)
    return try processorTime(of: program.pid) - before <= 1
  }
}

/// Returns the processor time of a process in hundredths of a second, from fields 14 and 15 of proc_pid_stat(5).
private func processorTime(of pid: Int32) throws -> Int {
  let text = try String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8)
  let fields = try #require(text.split(separator: ")").last).split(separator: " ")
  return try #require(Int(fields[11])) + #require(Int(fields[12]))
}
