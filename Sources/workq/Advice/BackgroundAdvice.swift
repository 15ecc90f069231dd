/// Tells a command's work from its helpers, after the worker has killed a process that the command had left running.
///
/// A script may start a helper such as Xvfb before its work, and leave it running. So only the script's code can show
/// that the killed process was the work itself.
enum BackgroundAdvice {
  /// The shells that read `&>log` as `&` and `>log`.
  private static let shellsWithoutAmpersandRedirection: Set<String> = ["sh", "dash"]

  /// Returns why a task is not done; nil if the killed process may have been a helper.
  ///
  /// The script is read anew, because it may have changed since the worker started.
  static func undoneReason(ofTask body: [UInt8], settings: Settings) -> String? {
    if settings.work.runsTasksInShell { return undoneReason(of: ShellScript(body), runBy: "sh") }
    guard let script = CommandScript(command: settings.operands), let shell = script.shellScript else {
      return nil
    }
    return undoneReason(of: shell, runBy: script.interpreter)
  }

  private static func undoneReason(of script: ShellScript, runBy shell: String) -> String? {
    let problem: String = "killed work that the command had left in the background"
    if shellsWithoutAmpersandRedirection.contains(shell), script.hasAmpersandRedirectionInForeground {
      return "\(problem) (in sh, '&>log' puts it there: write '>log 2>&1')"
    }
    return script.endsInBackground ? "\(problem) (after '&', end the script with 'wait')" : nil
  }
}
