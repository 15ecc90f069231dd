/// Splits a command's output into lines, and prefixes each line with the task's number.
struct LineTagger {
  /// An incomplete line that reaches this length, in bytes, is printed without waiting for its newline.
  private static let maxLineLength: Int = 65_536

  private let tag: [UInt8]
  private var partialLine: [UInt8] = []

  init(number: Int) {
    tag = Array("[\(number)] ".utf8)
  }

  /// How many bytes may be read at a time, so that their tagged lines fit in one write even if all lines are empty.
  var maxChunkSize: Int { OutputRelay.chunkSize / (tag.count + 1) }

  /// Adds the next bytes of the output.
  ///
  /// - Returns: The tagged lines that are now complete.
  mutating func add(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
    var lines: [UInt8] = []
    var remainder = bytes
    while let newlineIndex = remainder.firstIndex(of: UInt8(ascii: "\n")) {
      lines += tag + partialLine + remainder[...newlineIndex]
      partialLine.removeAll(keepingCapacity: true)
      remainder = remainder[(newlineIndex + 1)...]
    }
    partialLine += remainder
    if partialLine.count >= Self.maxLineLength { lines += finish() }
    return lines
  }

  /// Removes the incomplete last line, and returns it with its tag and a newline; empty if there is no such line.
  mutating func finish() -> [UInt8] {
    guard !partialLine.isEmpty else { return [] }
    defer { partialLine.removeAll(keepingCapacity: true) }
    return tag + partialLine + [UInt8(ascii: "\n")]
  }
}
