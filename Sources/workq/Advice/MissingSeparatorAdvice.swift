internal import SystemSupport
internal import WorkQueue

/// Shows where the `--` belongs in a worker's command line that has operands, but no `--`.
///
/// The advice leaves out what may be an argument of the command, because that can be a password.
struct MissingSeparatorAdvice {
  /// All arguments after the program's name.
  let arguments: [String]

  /// Returns the error for the first operand, which `scanner` has just returned.
  ///
  /// `hasQueue` says whether an option before that operand has named the queue.
  func error(after scanner: OptionScanner, hasQueue: Bool) -> UsageError {
    let first: Int = scanner.currentIndex
    let asCommand: String = line(withCommandAt: first, firstOperand: first)
    if hasQueue || isPastedSeparator(at: first) { return error(at: first, rightLine: asCommand) }
    let isPath: Bool = arguments[first].contains("/")
    let mayBeProgram: Bool = isPath || isExecutable(at: first)
    let queue: String = Quoted.shellWord(arguments[first])

    var asQueue: String = "work \(queue) -- COMMAND"
    if let second = nextOperandIndex(after: scanner),
      isPastedSeparator(at: second) || isExecutable(at: second)
    {
      asQueue = line(withCommandAt: second, firstOperand: first)
      if !mayBeProgram || isPastedSeparator(at: second) { return error(at: second, rightLine: asQueue) }
    } else if isPath, !scanner.remainingArguments.isEmpty {
      return error(at: first, rightLine: asCommand)
    } else if !mayBeProgram || scanner.remainingArguments.isEmpty {
      // A program or a second operand shows that a command was meant, whose tasks simulated work would use up.
      let maySimulate: Bool = !mayBeProgram && nextOperandIndex(after: scanner) == nil
      let simulation: String =
        maySimulate ? "; to use up its tasks with simulated work: work \(queue) --fake" : ""
      return UsageError(
        reason(at: first),
        advice: "for a queue, add a command: \(asQueue)\(simulation); for a command, put -- before it")
    }
    // In `work test ./job`, test is the queue, but in `work nice ./job`, nice is the command. A wrong guess would use up the
    // tasks of the default queue.
    return UsageError(
      reason(at: first), advice: "if it is the queue: \(asQueue); if it is the command: \(asCommand)")
  }

  /// Returns the index of the next operand; nil if there is none before the end, or before an option of the command.
  private func nextOperandIndex(after scanner: OptionScanner) -> Int? {
    var scanner: OptionScanner = scanner
    while let token = try? scanner.next() {
      if case .word = token { return scanner.currentIndex }
    }
    return nil
  }

  private func isExecutable(at index: Int) -> Bool { (try? ProgramPath.find(arguments[index].octets)) != nil }

  /// Returns whether an argument is a `--` that has become a typographic dash.
  private func isPastedSeparator(at index: Int) -> Bool {
    arguments[index].count == 1 && PastedDashAdvice.beginsWithDash(arguments[index])
  }

  private func reason(at index: Int) -> String { "unexpected argument '\(Quoted.escaped(arguments[index]))'" }

  private func error(at index: Int, rightLine: String) -> UsageError {
    UsageError(reason(at: index), advice: "put -- before the command: \(rightLine)")
  }

  /// Returns the command line with a `--` at an index, and with "..." for the other arguments behind the first operand.
  private func line(withCommandAt index: Int, firstOperand: Int) -> String {
    func word(_ text: String) -> String { Quoted.escaped(Quoted.shellWord(text)) }
    // The URL of an option has not been parsed yet, and may lack its scheme.
    let options: [String] = arguments[..<firstOperand].map {
      $0.withURLPlaceholder.replacing(#/(?s):(?!\/\/).*@/#, with: ":xxx@")
    }
    var words: [String] = ["workq"] + options.map(word)
    if index > firstOperand { words.append(word(arguments[firstOperand])) }
    if index > firstOperand + 1 { words.append("...") }
    let command: ArraySlice<String> = arguments[index...].dropFirst(isPastedSeparator(at: index) ? 1 : 0)
    words += ["--", command.first.map(word) ?? "COMMAND"]
    if command.count > 1 { words.append("...") }
    return words.joined(separator: " ")
  }
}
