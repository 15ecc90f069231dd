/// The settings that decide how much is printed, and in which form.
struct OutputSettings: Equatable {
  /// The values of `--color`.
  enum ColorMode {
    /// Colours are used at a terminal, unless NO_COLOR is set.
    case auto
    case always
    case never
  }

  var isVerbose: Bool = false
  var isQuiet: Bool = false
  var isJSON: Bool = false
  var colorMode: ColorMode = .auto
  /// Whether messages begin with the time.
  var hasTimestamps: Bool = false
  /// Whether messages on stderr are JSON.
  var logsJSON: Bool = false

  /// A new unbuffered console with these settings.
  var console: Console { Console(self) }
  /// Whether a line at the bottom of the terminal shows the progress.
  var showsProgress: Bool { Console.stderrSupportsRedraw && !isQuiet && !isJSON }
}
