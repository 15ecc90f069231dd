internal import Glibc
internal import Synchronization
internal import SystemSupport
internal import WorkQueue

/// A line at the bottom of a terminal on stderr, redrawn in place, and erased before anything else is written.
///
/// 1. Everything that the process writes to the terminal goes through `write(_:to:)`.
/// 2. The cursor stays at the line's start, so that it is in the line's first row even if the terminal becomes
///    narrower and wraps the line.
/// 3. It is drawn on an empty line only: it waits until a command has written its newline.
/// 4. There is none while the terminal belongs to another job, such as the shell, or while stdout is a pipe: its reader
///    may write to the same terminal.
enum ProgressLine {
  private struct State {
    var text: String?
    var isShown = false
    /// Whether the last byte was a newline, so that the cursor is at the start of an empty line.
    var isAtLineStart = true
    /// How many more times it may be drawn again below new lines before its next change.
    var remainingRedraws = 0
  }

  /// Limits drawing in a flood of lines.
  private static let maxRedraws = 20
  private static let eraseSequence = Array("\r\u{1b}[J".utf8)

  private static let state = Mutex(State())

  private static var mayDraw: Bool {
    var output = stat()
    let isPipe = unsafe fstat(STDOUT_FILENO, &output) == 0 && output.st_mode & S_IFMT == S_IFIFO
    let group = tcgetpgrp(STDERR_FILENO)
    return !isPipe && (group < 0 || group == getpgrp())
  }

  /// Shows a text, cut to the terminal's width; does not wait for a stopped terminal (Ctrl-S).
  static func draw(_ text: String) {
    let text = text.prefix(fittingWidth: Terminal.size(of: STDERR_FILENO).columns - 1)
    state.withLock { state in
      guard mayDraw else {
        (state.text, state.isShown) = (nil, false)
        return
      }
      guard isReady(STDERR_FILENO, for: POLLOUT) else { return }
      state.remainingRedraws = maxRedraws
      guard state.isAtLineStart, state.text != text || !state.isShown else {
        state.text = text
        return
      }
      (state.text, state.isShown) = (text, true)
      _ = StandardStreams.write(drawSequence(for: text), to: STDERR_FILENO)
    }
  }

  /// Erases the line permanently.
  static func remove() {
    state.withLock { state in
      if state.isShown, mayDraw { _ = StandardStreams.write(eraseSequence, to: STDERR_FILENO) }
      (state.text, state.isShown) = (nil, false)
    }
  }

  /// Writes all bytes to stdout or stderr, and erases the line before if it is there.
  ///
  /// With `startsLine` they do not follow a command's output in its last line.
  ///
  /// - Returns: the errno that ended it; 0 when all is written.
  static func write(_ bytes: [UInt8], to descriptor: Int32, startsLine: Bool = false) -> Int32 {
    state.withLock { state in
      let (newline, isThere) = (
        UInt8(ascii: "\n"), descriptor == STDERR_FILENO || OutputRelay.standard.mergesStdoutAndStderr
      )
      guard isThere, let last = bytes.last else { return StandardStreams.write(bytes, to: descriptor) }
      let bytes = startsLine && !state.isAtLineStart ? [newline] + bytes : bytes
      state.isAtLineStart = last == newline
      if state.isShown, !mayDraw { (state.text, state.isShown) = (nil, false) }
      guard let text = state.text else { return StandardStreams.write(bytes, to: descriptor) }
      var all = state.isShown ? eraseSequence + bytes : bytes
      state.isShown = state.isShown && state.isAtLineStart && state.remainingRedraws > 0
      if state.isShown {
        all += drawSequence(for: text)
        state.remainingRedraws -= 1
      }
      return StandardStreams.write(all, to: descriptor)
    }
  }

  /// The terminal has shown the newline that the user typed.
  static func didEchoNewline() { state.withLock { $0.isAtLineStart = true } }

  private static func drawSequence(for text: String) -> [UInt8] { Array("\r\(text)\u{1b}[J\r".utf8) }
}
