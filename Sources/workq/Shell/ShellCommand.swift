/// A simple command of a shell script, with the facts about its context that decide what it reads.
struct ShellCommand {
  /// The command's name and arguments, without variable assignments and redirections.
  var words: [String] = []
  /// The parameter expansions in all of its words, as in `ShellLexer.Word.parameters`.
  var parameters: [String] = []
  /// Whether the command has the stdin of its script or function, and not a pipe or a file.
  var inheritsInput: Bool = true
  /// The `while` or `if` directly before the command, which tests its exit status.
  var testedBy: String?
  /// Whether `&&` follows the command, as it does if a loop has a second condition.
  var isFollowedByAnd: Bool = false
  /// The name of the command that handles a failure, as `b` does in `a || b` and in `if ! a; then b`.
  var fallbackCommandName: String?
  /// Whether the command is inside `$( )` or backticks.
  var isInSubstitution: Bool = false
  /// Whether an `&` ends the command, or a pipeline, list or compound command that contains it.
  var isInBackground: Bool = false
  /// Whether the command has the redirection `&>`.
  var hasAmpersandRedirection: Bool = false
  /// The name of the function whose body contains the command.
  var enclosingFunction: String?
  /// The innermost loop whose condition or body contains the command, as the position of that loop among the tokens.
  var enclosingLoop: Int?

  var name: String { words.first ?? "" }

  /// Whether the command is a `cat` that copies its inherited stdin to stdout.
  var copiesInput: Bool {
    inheritsInput && name == "cat" && words.dropFirst().allSatisfy { $0 == "-" || $0 == "/dev/stdin" }
  }

  /// Whether the command ends its loop, and lets other commands continue; `exit` and `return 1` usually end the work.
  var leavesLoop: Bool {
    name == "break" || words == ["return"] || words == ["return", "0"] || (name == "exec" && words.count > 1)
  }

  /// Returns whether the command has one of some short options, alone or joined with others.
  func hasOption(anyOf letters: String) -> Bool {
    words.contains { $0.hasPrefix("-") && $0.contains(where: letters.contains) }
  }
}
