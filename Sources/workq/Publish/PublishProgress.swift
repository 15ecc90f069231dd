internal import SystemSupport

/// The progress line that a publish of many tasks draws at a terminal.
struct PublishProgress {
  private static let redrawInterval: Duration = .milliseconds(100)
  /// The rate and the remaining time are shown only after this number of seconds.
  private static let minSecondsForEstimate: Double = 0.5
  /// The remaining time is shown only after this share of the input has been read.
  private static let minShareForEstimate: Double = 0.01
  /// The summary divides by at least this number of seconds, so that the rate is finite.
  private static let minSecondsForRate: Double = 0.001

  /// The total size of the inputs in bytes, if known.
  let totalBytes: Int?
  private let startTime: Instant = .now
  private(set) var nextDrawTime: Instant = .now

  /// Redraws the line, unless it was drawn less than `redrawInterval` ago.
  mutating func update(published: Int, bytesRead: Int) {
    guard nextDrawTime.hasPassed else { return }
    nextDrawTime = .after(Self.redrawInterval)
    ProgressLine.draw(line(published: published, bytesRead: bytesRead, elapsed: Instant.now - startTime))
  }

  /// Returns the text of the line, such as "12,345 published, 4,321/s, 56 %, 3 s left".
  func line(published: Int, bytesRead: Int, elapsed: Duration) -> String {
    let seconds = elapsed / .seconds(1)
    let canEstimate = seconds > Self.minSecondsForEstimate
    var parts = ["\(NumberFormat.grouped(published)) published"]
    if canEstimate { parts.append("\(NumberFormat.grouped(Int(Double(published) / seconds)))/s") }
    if let totalBytes, totalBytes > 0 {
      let share = min(1, Double(bytesRead) / Double(totalBytes))
      parts.append("\(Int(share * 100)) %")
      if canEstimate, share > Self.minShareForEstimate {
        parts.append("\(Int((seconds / share - seconds).rounded(.up))) s left")
      }
    }
    return parts.joined(separator: ", ")
  }

  /// Returns the final line, such as "published 100,000 tasks in 6.3 s (15,873/s)".
  func summary(published: Int) -> String {
    let elapsed = Instant.now - startTime
    let seconds = max(elapsed / .seconds(1), Self.minSecondsForRate)
    let rate = NumberFormat.grouped(Int(Double(published) / seconds))
    return "published \(NumberFormat.taskCount(published)) in \(elapsed.formatted) (\(rate)/s)"
  }
}
