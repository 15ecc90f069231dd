/// A line with which a common program ends its stderr after any error, paired with the earlier line that has the error.
///
/// Both lines must be that program's own. A wider search would show a file that `tar -v` has listed, or an error that a
/// script has survived. To support another remark, add a row to `table`, and a case to `ClosingRemarkTests`.
struct ClosingRemark {
  /// A line without colour codes and trailing spaces.
  typealias Line = ArraySlice<UInt8>

  private enum Pattern {
    /// The line begins with the first text, and has the second text anywhere.
    case begins(String, has: String? = nil)
    case has(String)
    /// The line is this text, apart from its indentation.
    case only(String)
    /// The line begins with "cp: " if the remark is "Try 'cp --help' for more information."
    case beginsWithProgramOfRemark

    func matches(_ line: Line, remark: Line) -> Bool {
      switch self {
      case .begins(let prefix, let text):
        return line.starts(with: prefix.utf8) && (text.map(line.contains(text:)) ?? true)
      case .has(let text):
        return line.contains(text: text)
      case .only(let text):
        return line.drop { $0 == UInt8(ascii: " ") }.elementsEqual(text.utf8)
      case .beginsWithProgramOfRemark:
        let quotedCommand = remark.drop { $0 != UInt8(ascii: "'") }.dropFirst()
        let program = quotedCommand.prefix { $0 != UInt8(ascii: " ") }
        return line.starts(with: program + ": ".utf8)
      }
    }
  }

  /// An error that is skipped if one of its causes is above it; any other error above it is one that the program has survived.
  private struct Consequence {
    let error: Pattern
    let causes: [Pattern]
  }

  private static let tarRemark: [Pattern] = [
    .begins("tar: Exiting with failure status"), .begins("tar: Error is not recoverable"),
  ]
  private static let rsyncRemark: [Pattern] = [.begins("rsync error: ", has: "(see previous errors)")]
  /// The first lines of the other messages of PostgreSQL that can have a position, a hint or a context.
  private static let psqlNonError: [Pattern] = [.has("NOTICE:  "), .has("WARNING:  "), .has("FATAL:  ")]

  private static let table: [ClosingRemark] = [
    // tar, which runs gzip as a filter, and calls its subprocesses "tar (child)" and "tar (grandchild)"
    ClosingRemark(
      remark: tarRemark,
      error: [
        .begins("gzip: stdin"), .begins("gzip: stdout"), .begins("tar: ", has: ": Cannot "),
        .begins("tar (", has: ": Cannot "), .begins("tar: ", has: ": Not found in archive"),
        .begins("tar: ", has: "Unexpected EOF"),
      ],
      consequence: Consequence(
        error: .has(": Cannot write: Broken pipe"),
        causes: [.begins("tar (", has: ": Cannot "), .begins("gzip: stdout")]),
      boundary: tarRemark + [.begins("tar: ", has: ": Warning: Cannot ")]),
    // rsync
    ClosingRemark(remark: rsyncRemark, error: [.begins("rsync: ")], boundary: rsyncRemark),
    // GNU tools
    ClosingRemark(
      remark: [.begins("Try '", has: " --help'")], error: [.beginsWithProgramOfRemark], maxDistance: 1),
    // git
    ClosingRemark(
      remark: [.only("Aborting")],
      lineAbove: [.begins("Please commit your changes"), .begins("Please move or remove them")],
      error: [.begins("error: ")]),
    ClosingRemark(remark: [.begins("and the repository exists.")], error: [.begins("fatal: ")]),
    // psql
    ClosingRemark(
      remark: [.only("^")], lineAbove: [.begins("LINE ", has: ":")], error: [.has("ERROR:  ")],
      boundary: psqlNonError),
    ClosingRemark(
      remark: [.begins("HINT:  "), .begins("CONTEXT:  ")], error: [.has("ERROR:  ")], boundary: psqlNonError),
    // PHP
    ClosingRemark(remark: [.begins("  thrown in ")], error: [.has("Fatal error: ")]),
    // Perl
    ClosingRemark(remark: [.begins("BEGIN failed--")], error: [.begins("Can't locate ")]),
  ]

  // In each list of patterns, a line must match any one.
  private let remark: [Pattern]
  /// What must be directly above a remark that other programs print, too; nil if any line may be there.
  private var lineAbove: [Pattern]?
  private let error: [Pattern]
  private var consequence: Consequence?
  /// The lines at which the upward search gives up, because they are warnings, or end an earlier run of the program.
  private var boundary: [Pattern] = []
  /// How many lines the error may be above the remark.
  private var maxDistance: Int = .max

  /// Returns the last of `linesAbove` that has the error, or nil unless `line` is the closing remark of such an error.
  ///
  /// Most lines are no remark, and then `linesAbove` is not evaluated.
  static func error(closedBy line: Line, in linesAbove: @autoclosure () -> [Line]) -> Line? {
    func matches(_ candidate: Line, anyOf patterns: [Pattern]) -> Bool {
      patterns.contains { $0.matches(candidate, remark: line) }
    }
    guard let row = table.first(where: { matches(line, anyOf: $0.remark) }) else { return nil }
    let candidates = linesAbove().suffix(row.maxDistance)
    guard let previousLine = candidates.last else { return nil }
    if let lineAbove = row.lineAbove, !matches(previousLine, anyOf: lineAbove) { return nil }
    let upToBoundary = candidates.reversed().prefix { !matches($0, anyOf: row.boundary) }
    guard let error = upToBoundary.first(where: { matches($0, anyOf: row.error) }) else { return nil }
    guard let consequence = row.consequence, consequence.error.matches(error, remark: line) else {
      return error
    }
    return upToBoundary.first { matches($0, anyOf: consequence.causes) } ?? error
  }
}
