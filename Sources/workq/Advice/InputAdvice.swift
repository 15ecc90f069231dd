/// Finds out whether an input was meant as a list of tasks, although it is published as one task or not read at all.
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

  /// Warns if the only word of the task was probably meant as the queue, as in `workq publish sweep <runs.txt`.
  ///
  /// A `while read` loop has a file on stdin, too, but has read a part of it.
  static func warnAboutUnreadFile(_ settings: Settings, subcommand: String) {
    let namesDestination =
      settings.hasQueueSetting || settings.publish.exchange != nil || settings.publish.routingKey != nil
    guard !namesDestination, settings.operands.count == 1, let word = settings.operands.first,
      !word.contains(where: \.isWhitespace), QueueName.validationError(for: word) == nil,
      StandardStreams.stdinIsUnreadFile
    else { return }
    let command = settings.connection.suggestedCommand(
      subcommand, "-q", Quoted.shellWord(word), "--lines <FILE")
    // The exit code will be 0 although the file's tasks are missing, so `--quiet` must not hide this.
    settings.output.console.alwaysWarn(
      "'\(word)' is the task, for the queue '\(ConnectionSettings.defaultQueue)', and the file on stdin is not read "
        + "(for one task per line: \(command))")
  }
}
