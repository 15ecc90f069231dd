/// Finds out whether an input that is published as one task was meant as a list of tasks.
enum InputAdvice {
  /// A line with more bytes than this is prose or data, and not a name in a list.
  private static let maxNameLength: Int = 200

  /// Returns a note for a terminal if the body looks like a list, as from `ls | workq publish`.
  ///
  /// A command that reads one name would skip all other names, and its task would count as done.
  static func note(onSingleTask body: [UInt8]) -> String? {
    let newline = UInt8(ascii: "\n")
    var remaining = body[...]
    var lineCount = 0
    while !remaining.isEmpty {
      let line = remaining.prefix(maxNameLength + 1).prefix { $0 != newline }
      // Text that is not a list has empty or long lines, or lines that begin with indentation, markup or a comment.
      guard let first = line.first, line.count <= maxNameLength, !" \t\r{}[]<#".utf8.contains(first) else {
        return nil
      }
      lineCount += 1
      remaining = remaining.dropFirst(line.count + 1)
    }
    return lineCount > 1
      ? "publishing \(lineCount) lines as one task (for one task per line, add --lines)" : nil
  }
}
