import Foundation
import Testing

/// Expects a call that may throw to return a value.
///
/// Unlike `#expect(try …)`, this shows the actual value when the expectation fails.
public func expect<Value: Equatable>(
  _ value: @autoclosure () throws -> Value, equals expected: Value,
  _ comment: @autoclosure () -> Comment? = nil,
  sourceLocation: SourceLocation = #_sourceLocation
) rethrows {
  let actual = try value()
  #expect(actual == expected, comment(), sourceLocation: sourceLocation)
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
