internal import Glibc
internal import Synchronization
internal import SystemSupport
internal import WorkQueue

/// A line at the bottom of a terminal on stderr, redrawn in place, and erased before anything else is written.
///
/// 1. Everything that the process writes to the terminal goes through `write(_:to:startsLine:)`.
/// 2. The cursor stays at the start of the progress line, so that it is in the line's first row even if the terminal
///    becomes narrower and wraps the line.
/// 3. The progress line is only drawn on an empty line, so it waits until a command has written its newline.
/// 4. Nothing is drawn while another process group, such as the shell, is in the terminal's foreground. Nothing is
///    drawn while stdout is a pipe either, because the pipe's reader may write to the same terminal.
enum ProgressLine {
  private struct State {
    /// The text to show, or nil if there is no progress line.
    var text: String?
    /// Whether `text` is on the screen now.
    var isShown: Bool = false
    /// Whether the last byte was a newline, so that the cursor is at the start of an empty line.
    var isAtLineStart: Bool = true
    /// How often the line may still be redrawn below other output before the next call of `draw(_:)`.
    var remainingRedraws: Int = 0

    /// Forgets the progress line without erasing it from the screen.
    mutating func discardLine() {
      text = nil
      isShown = false
    }
  }

  /// The limit on redraws between two calls of `draw(_:)`, so that a flood of output does not redraw after every line.
  private static let maxRedraws: Int = 20
  /// Moves the cursor to the start of its row, and erases the screen from there.
  private static let eraseSequence: [UInt8] = Array("\r\u{1b}[J".utf8)

  private static let state: Mutex<State> = Mutex(State())

  /// Whether stdout is not a pipe, and no other process group is in the terminal's foreground.
  private static var mayDraw: Bool {
    let isPipe = Files.status(of: STDOUT_FILENO)?.fileType == S_IFIFO
    let foregroundGroup = tcgetpgrp(STDERR_FILENO)
    return !isPipe && (foregroundGroup < 0 || foregroundGroup == getpgrp())
  }

  /// Shows a text as the progress line, cut to the terminal's width.
  ///
  /// The text is dropped if the terminal is not writable, so that a terminal stopped with Ctrl-S does not block the
  /// caller.
  static func draw(_ text: String) {
    let text = text.prefix(fittingWidth: Terminal.size(of: STDERR_FILENO).columns - 1)
    state.withLock { state in
      guard mayDraw else { return state.discardLine() }
      guard isReady(STDERR_FILENO, for: POLLOUT) else { return }
      state.remainingRedraws = maxRedraws
      let isUpToDate = state.isShown && state.text == text
      state.text = text
      guard state.isAtLineStart, !isUpToDate else { return }
      state.isShown = true
      _ = StandardStreams.writeAll(drawSequence(for: text), to: STDERR_FILENO)
    }
  }

  /// Erases the line permanently.
  static func remove() {
    state.withLock { state in
      if state.isShown, mayDraw { _ = StandardStreams.writeAll(eraseSequence, to: STDERR_FILENO) }
      state.discardLine()
    }
  }

  /// Writes all bytes to stdout or stderr, above the progress line if they go to its terminal.
  ///
  /// With `startsLine`, a newline is written first if earlier output, such as a command's, has left its line
  /// unfinished.
  ///
  /// - Returns: The errno of the failed write(2), or nil if no write has failed.
  static func write(_ bytes: [UInt8], to descriptor: Int32, startsLine: Bool = false) -> Int32? {
    state.withLock { state in
      let newline = UInt8(ascii: "\n")
      let goesToStderrFile = descriptor == STDERR_FILENO || OutputRelay.standard.mergesStdoutAndStderr
      guard goesToStderrFile, let lastByte = bytes.last else {
        return StandardStreams.writeAll(bytes, to: descriptor)
      }
      let bytes = startsLine && !state.isAtLineStart ? [newline] + bytes : bytes
      state.isAtLineStart = lastByte == newline
      if state.isShown, !mayDraw { state.discardLine() }
      guard let text = state.text else { return StandardStreams.writeAll(bytes, to: descriptor) }
      var output = state.isShown ? eraseSequence + bytes : bytes
      state.isShown = state.isShown && state.isAtLineStart && state.remainingRedraws > 0
      if state.isShown {
        output += drawSequence(for: text)
        state.remainingRedraws -= 1
      }
      return StandardStreams.writeAll(output, to: descriptor)
    }
  }

  /// Records that the terminal has echoed a newline that the user typed.
  static func didEchoNewline() { state.withLock { $0.isAtLineStart = true } }

  /// Returns the bytes that overwrite the current row with a text, and leave the cursor at the start of the row.
  private static func drawSequence(for text: String) -> [UInt8] { Array("\r\(text)\u{1b}[J\r".utf8) }
}
