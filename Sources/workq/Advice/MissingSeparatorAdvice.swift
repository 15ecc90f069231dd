internal import SystemSupport
internal import WorkQueue

/// Shows where the `--` belongs in a worker's command line that has operands, but no `--`.
struct MissingSeparatorAdvice {
  /// All arguments after the program's name.
  let arguments: [String]

  /// Returns the error for the first operand, which `scanner` has just returned.
  ///
  /// `hasQueue` says whether an option before that operand has named the queue.
  func error(after scanner: OptionScanner, hasQueue: Bool) -> UsageError {
    let first: Int = scanner.currentIndex
    if hasQueue || isPastedSeparator(at: first) { return error(forCommandAt: first) }
    let isProgram: Bool = arguments[first].contains("/") || isExecutable(at: first)
    var scanner: OptionScanner = scanner
    do throws(UsageError) {
      while let token = try scanner.next() {
        guard case .word = token else { continue }
        let second: Int = scanner.currentIndex
        guard isProgram, !isPastedSeparator(at: second) else { return error(forCommandAt: second) }
        guard isExecutable(at: second) else { return error(forCommandAt: first) }
        // In `work mail gzip`, mail is the queue, but in `work nice gzip`, nice is the command.
        return UsageError(
          reason(at: first),
          advice: "if it is the queue: \(line(withCommandAt: second)); "
            + "if it is the command: \(line(withCommandAt: first))")
      }
    } catch {
      // An option that workq does not know belongs to the program before it.
      if isProgram { return self.error(forCommandAt: first) }
    }
    let queue: String = Quoted.shellWord(arguments[first])
    return UsageError(
      reason(at: first),
      advice: "for a queue, add a command: work \(queue) -- COMMAND; for a command, put -- before it")
  }

  private func isExecutable(at index: Int) -> Bool { (try? ProgramPath.find(arguments[index].octets)) != nil }

  /// Returns whether an argument is a `--` that has become a typographic dash.
  private func isPastedSeparator(at index: Int) -> Bool {
    arguments[index].count == 1 && PastedDashAdvice.beginsWithDash(arguments[index])
  }

  private func reason(at index: Int) -> String { "unexpected argument '\(Quoted.escaped(arguments[index]))'" }

  private func error(forCommandAt index: Int) -> UsageError {
    UsageError(reason(at: index), advice: "put -- before the command: \(line(withCommandAt: index))")
  }

  /// Returns the command line with a `--` at an index, and without the passwords of URLs.
  private func line(withCommandAt index: Int) -> String {
    let command: ArraySlice<String> = arguments[index...].dropFirst(isPastedSeparator(at: index) ? 1 : 0)
    let words: [String] = ["workq"] + arguments[..<index] + ["--"] + command
    return words.map { Quoted.escaped(Quoted.shellWord($0.replacing(#/(?s):(?!\/\/).*@/#, with: ":xxx@"))) }
      .joined(separator: " ")
  }
}
