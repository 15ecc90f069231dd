import Foundation
import Testing

/// A watchdog that ends the whole test run if a test case exceeds its time limit, and that logs each case's duration.
final class Watchdog: @unchecked Sendable {
  /// The log, with a line of tab-separated values for each test case: start time, duration in seconds, suite and name.
  private static let times = ProcessInfo.processInfo.environment["WORKQ_TEST_TIMES"].map {
    FileHandle(fileDescriptor: open($0, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644))
  }
  private let name: String
  private let suite: String
  private let limit: Double
  private let lock = NSLock()
  /// Whether the test case is still running; guarded by `lock`.
  private var isRunning = true
  private let start = DispatchTime.now()
  private let time = Date()
  private var seconds: Double {
    Double(DispatchTime.now().uptimeNanoseconds - start.uptimeNanoseconds) / 1_000_000_000
  }

  init(_ test: Test, limit: Double) {
    let place = test.sourceLocation
    name = test.displayName ?? test.name
    suite = "\(place.moduleName)/\(place.fileName.dropLast(".swift".count))"
    self.limit = limit
    DispatchQueue.global().asyncAfter(deadline: start + limit) { [self] in
      guard lock.withLock({ isRunning }) else { return }
      let line = "the test '\(name)' has not ended within \(Int(limit)) s: the run is ended\n"
      FileHandle.standardError.write(Data(line.utf8))
      _exit(70)
    }
  }

  func end() {
    lock.withLock { isRunning = false }
    let values = [
      String(format: "%.2f", time.timeIntervalSince1970), String(format: "%.2f", seconds), suite, name,
    ]
    let line = values.map { $0.replacing("\n", with: " ") }.joined(separator: "\t") + "\n"
    Self.times?.write(Data(line.utf8))
  }
}
