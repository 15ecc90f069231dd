internal import SystemSupport

/// The pipe to which a command writes `ResultLine`s, on its descriptor 3.
///
/// workq keeps both ends open and never waits for an end of file, so background processes may keep the pipe open.
final class ResultChannel {
  /// The number of the write end in the command's process.
  static let childDescriptor: Int32 = 3
  /// The environment variable that gives the command `childDescriptor`.
  static let environmentEntry: [UInt8] = Array("WORKQ_RESULT_FD=3".utf8)
  private static let maxBytesPerRead: Int = 65_536
  /// How many bytes of a rejected line an error message quotes.
  private static let maxQuotedLength: Int = 80

  let readEnd: Int32
  let writeEnd: Int32
  private let pipes: PipeSupply
  /// The beginning of a line whose newline has not been read yet.
  private var partialLine: [UInt8] = []
  /// Whether a line was malformed or not accepted, after which the channel is not read any more.
  private(set) var hasRejectedLine: Bool = false

  init(pipes: PipeSupply) throws(SystemError) {
    self.pipes = pipes
    (readEnd, writeEnd) = try pipes.take()
  }

  deinit {
    pipes.discard(readEnd)
    pipes.discard(writeEnd)
  }

  /// Reads the available lines and passes them to `accept`, until a line is malformed or not accepted.
  ///
  /// - Parameters:
  ///   - maxReads: The limit for calls of read(2). Sixteen reads get all that a command can have left in the pipe.
  ///   - includingPartialLine: Whether the last line needs no newline, because the command has exited.
  ///   - accept: Handles a line, and returns whether the line is for one of the command's tasks.
  /// - Returns: An error message if this call has rejected a line.
  func readLines(maxReads: Int, includingPartialLine: Bool = false, accept: (ResultLine) -> Bool) -> String? {
    guard !hasRejectedLine else { return nil }
    for _ in 0..<maxReads {
      // The bytes from earlier reads are known to contain no newline.
      var searchStart = partialLine.count
      partialLine += Files.read(Self.maxBytesPerRead, from: readEnd)
      guard partialLine.count > searchStart else { break }
      var lineStart = 0
      while let newlineIndex = partialLine[searchStart...].firstIndex(of: UInt8(ascii: "\n")) {
        let error = deliver(partialLine[lineStart..<newlineIndex], to: accept)
        if let error { return error }
        lineStart = newlineIndex + 1
        searchStart = lineStart
      }
      partialLine.removeFirst(lineStart)
      // A line that is already too long is rejected without waiting for its newline.
      if partialLine.count > ResultLine.maxLength(of: partialLine[...]) {
        return deliver(partialLine[...], to: accept)
      }
    }
    guard includingPartialLine, !partialLine.isEmpty else { return nil }
    return deliver(partialLine[...], to: accept)
  }

  /// Parses a line and passes it to `accept`; on a failure, sets `hasRejectedLine` and returns an error message.
  private func deliver(_ bytes: ArraySlice<UInt8>, to accept: (ResultLine) -> Bool) -> String? {
    if let line = ResultLine(bytes) {
      let isAccepted = accept(line)
      if isAccepted { return nil }
    }
    hasRejectedLine = true
    return Self.errorMessage(forMalformedLine: bytes)
  }

  /// Returns the message for a rejected line, which quotes the beginning of the line.
  static func errorMessage(forMalformedLine line: ArraySlice<UInt8>) -> String {
    let quoted = ResultLine.sanitised(line, upTo: maxQuotedLength)
    let ellipsis = line.count > maxQuotedLength ? "…" : ""
    return "\(problem(with: line)) on descriptor \(childDescriptor): '\(quoted)\(ellipsis)'"
  }

  private static func problem(with line: ArraySlice<UInt8>) -> String {
    let maxLength = ResultLine.maxLength(of: line)
    if line.count > maxLength { return "a line of more than \(maxLength) bytes" }
    do throws(JSONParser.Malformed) {
      let keys: [String] = try JSONParser.parseMembers(Array(line)).map(\.name)
      if let key = keys.first(where: { !ResultLine.jsonKeys.contains($0) }) {
        return "the unknown key '\(ResultLine.sanitised(Array(key.utf8)[...], upTo: maxQuotedLength))'"
      }
    } catch {
      if error.kind == .tooDeep { return "JSON that is \(JSONParser.excessiveDepth)" }
    }
    return "no result"
  }
}
