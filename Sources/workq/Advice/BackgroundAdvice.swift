internal import WorkQueue

/// Finds out from a command's shell code whether a process that the command has left running is the work itself.
enum BackgroundAdvice {
  /// The shells that read `&>log` as `&` and `>log`.
  private static let shellsWithoutAmpersandRedirection: Set<String> = ["sh", "dash"]

  /// Returns the syntax that puts a task's work into the background; nil if the code has none, or is not for a shell.
  ///
  /// The script is read anew, because it may have changed since the worker started.
  static func syntax(forTask body: [UInt8], settings: Settings) -> BackgroundSyntax? {
    if settings.work.runsTasksInShell { return syntax(of: ShellScript(body), runBy: "sh") }
    guard let script = CommandScript(command: settings.operands), let shell = script.shellScript else {
      return nil
    }
    return syntax(of: shell, runBy: script.interpreter)
  }

  private static func syntax(of script: ShellScript, runBy shell: String) -> BackgroundSyntax? {
    if shellsWithoutAmpersandRedirection.contains(shell), script.hasAmpersandRedirectionInForeground {
      return .ampersandRedirection
    }
    return script.endsInBackground ? .finalAmpersand : nil
  }
}
