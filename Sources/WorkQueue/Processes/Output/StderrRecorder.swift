/// The parts of a command's stderr that are stored with a failed task.
struct StderrExcerpt: Equatable {
  static let maxTailSize: Int = 1024

  /// The last bytes, up to `maxTailSize`.
  var tail: [UInt8] = []
  /// The line that `ErrorLine` has chosen, which can be far before `tail`.
  var errorLine: String?

  var byteCount: Int { tail.count + (errorLine?.utf8.count ?? 0) }
}

/// Keeps as much of a command's stderr as its `StderrExcerpt` needs, however much the command writes.
///
/// The lines are not examined as they arrive, but only from the end of the output, which usually takes one line.
struct StderrRecorder {
  /// The least number of last bytes that are kept, and so the largest block of properties that is always recognised.
  private static let keptSize: Int = 1 << 16
  /// How far to search for the end of a line, which bounds the work for output that has no lines.
  private static let maxFrameSize: Int = 4096

  private var recentBytes: [UInt8] = []
  /// The error line of the output before `recentBytes`.
  private var earlierErrorLine: String?

  var excerpt: StderrExcerpt {
    StderrExcerpt(
      tail: Array(recentBytes.suffix(StderrExcerpt.maxTailSize)),
      errorLine: ErrorLine.find(in: recentBytes[...]) ?? earlierErrorLine)
  }

  mutating func append(_ bytes: [UInt8]) {
    recentBytes += bytes
    guard recentBytes.count > 2 * Self.keptSize else { return }
    // A part of a frame would not be recognised as a frame, so the cut is at the end of a line if possible.
    let surplusCount = recentBytes.count - Self.keptSize
    let endOfSurplus = recentBytes.prefix(surplusCount).suffix(Self.maxFrameSize)
    let droppedCount = endOfSurplus.lastIndex(where: ErrorLine.isLineEnd).map { $0 + 1 }
    if let droppedCount, let line = ErrorLine.find(in: recentBytes.prefix(droppedCount)) {
      earlierErrorLine = line
    }
    recentBytes.removeFirst(droppedCount ?? surplusCount)
  }
}
