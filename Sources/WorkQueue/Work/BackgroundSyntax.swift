/// What shows in a command's shell code that a process in the background is the work itself, and not a helper.
package enum BackgroundSyntax: Sendable {
  /// The last command of the code runs in the background.
  case finalAmpersand
  /// The code has `&>log`, which its shell reads as `&` and `>log`.
  case ampersandRedirection

  /// Returns the syntax in the code that the command runs for a task with this body; nil if the code has neither.
  package typealias Finder = (_ body: [UInt8]) -> BackgroundSyntax?
}
