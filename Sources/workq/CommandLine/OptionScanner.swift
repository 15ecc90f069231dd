/// Splits a command line into options and words, by the syntax of POSIX and GNU (getopt_long(3)).
///
/// Options and words come in any order, `--` ends the options, short options can be joined (`-lv`), and a value
/// follows in the same word (`-j4`, `--jobs=4`) or in the next one, even if that begins with a dash. Long names
/// cannot be abbreviated. `-q=NAME` means `-q NAME`, except that `-D=` sets the delimiter to `=`.
struct OptionScanner {
  enum Token {
    case option(Option, value: String?, isShort: Bool)
    case word(String)
  }

  private let options: [Option]
  /// The arguments that were not scanned yet.
  private(set) var remainingArguments: ArraySlice<String>
  /// The argument that was scanned last.
  private(set) var currentArgument: String = ""
  /// The index of `currentArgument` among the arguments, if the last token is a word.
  var currentIndex: Int { remainingArguments.startIndex - 1 }
  /// The letters that are not scanned yet in an argument with several short options, such as `-lv`.
  private var remainingShortOptions: Substring = Substring()
  var hasRemainingShortOptions: Bool { !remainingShortOptions.isEmpty }
  /// Whether the value of the last short option has followed its letter directly, as in `-j4`.
  private(set) var hasAttachedValue: Bool = false
  /// Whether `--` was found.
  private(set) var isPastOptions: Bool = false
  /// The last argument's option if it lacks its required value, for which the completions then offer candidates.
  private(set) var optionWithoutValue: Option?

  init(arguments: ArraySlice<String>, options: [Option]) {
    remainingArguments = arguments
    self.options = options
  }

  /// Returns the indices of the words before `--`, even if some options are invalid.
  static func wordIndices(in arguments: [String], options: [Option]) -> [Int] {
    var scanner: OptionScanner = OptionScanner(arguments: arguments[...], options: options)
    var indices: [Int] = []
    while !scanner.remainingArguments.isEmpty, !scanner.isPastOptions {
      // The parser reports the errors.
      let token: Token? = try? scanner.next()
      if case .word = token, !scanner.isPastOptions { indices.append(scanner.currentIndex) }
    }
    return indices
  }

  /// Scans the next option or word, and returns nil after the last argument.
  mutating func next() throws(UsageError) -> Token? {
    if !remainingShortOptions.isEmpty { return try scanShortOption() }
    guard let argument = remainingArguments.popFirst() else { return nil }
    currentArgument = argument
    guard !isPastOptions, argument.utf8.first == UInt8(ascii: "-"), argument.utf8.count > 1 else {
      return .word(argument)
    }
    guard argument.utf8.starts(with: "--".utf8) else {
      remainingShortOptions = Substring(argument.utf8.dropFirst())
      return try scanShortOption()
    }
    guard argument.utf8.count > 2 else {
      isPastOptions = true
      return try next()
    }
    return try scanLongOption(Substring(argument.utf8.dropFirst(2)))
  }

  private mutating func scanLongOption(_ text: Substring) throws(UsageError) -> Token {
    let equalsSign = text.utf8.firstIndex(of: UInt8(ascii: "="))
    let name = String(text[..<(equalsSign ?? text.endIndex)])
    let attached = equalsSign.map { String(text[text.utf8.index(after: $0)...]) }
    guard let option = options.first(where: { $0.longName == name || $0.aliases.contains(name) }) else {
      throw Suggestion.unknownOption("--\(name)", among: options)
    }
    let value = try scanValue(of: option, name: "--\(name)", attached: attached)
    return .option(option, value: value, isShort: false)
  }

  private mutating func scanShortOption() throws(UsageError) -> Token {
    let letter = remainingShortOptions.unicodeScalars.removeFirst()
    let name = "-\(letter)"
    guard let option = options.first(where: { $0.shortName == letter }) else {
      throw Suggestion.unknownOption(name, among: options)
    }
    var attached = remainingShortOptions.isEmpty ? nil : String(remainingShortOptions)
    // The letters after a flag are further short options, unless they are the flag's placeholder.
    if case .none(let placeholder) = option.argument, attached != nil, attached != placeholder {
      return .option(option, value: nil, isShort: true)
    }
    remainingShortOptions = ""
    hasAttachedValue = attached?.hasPrefix("=") == false
    if let text = attached, text.utf8.first == UInt8(ascii: "="), option.longName != "delimiter" {
      attached = String(text.dropFirst())
    }
    let value = try scanValue(of: option, name: name, attached: attached)
    return .option(option, value: value, isShort: true)
  }

  /// Returns an option's value, and consumes the next argument if that is the value or the placeholder.
  ///
  /// `attached` is the text that follows the option's name in the same argument.
  private mutating func scanValue(
    of option: Option, name: String, attached: String?
  ) throws(UsageError) -> String? {
    switch option.argument {
    case .none(let placeholder):
      guard attached == nil || attached == placeholder else {
        throw UsageError("\(name) takes no value\(placeholder.map { " but \($0)" } ?? "")")
      }
      if attached == nil, placeholder != nil, remainingArguments.first == placeholder {
        remainingArguments.removeFirst()
      }
      return nil
    case .required where attached == nil:
      guard let value = remainingArguments.popFirst() else {
        optionWithoutValue = option
        throw UsageError("\(name) needs a value: \(name) <\(option.valueName)>")
      }
      return value
    case .optionalInNextWord(let accepts) where attached == nil:
      guard let nextWord = remainingArguments.first, accepts(nextWord) else { return nil }
      return remainingArguments.removeFirst()
    case .required, .optional, .optionalInNextWord: return attached
    }
  }
}
