/// Splits a command line into options and words, by the syntax of POSIX and GNU (getopt_long(3)).
///
/// Options and words come in any order, `--` ends the options, short options can be joined (`-lv`), and a value
/// follows in the same word (`-j4`, `--jobs=4`) or in the next one, even if that begins with a dash. Long names
/// cannot be abbreviated. `-q=NAME` is `-q NAME`, but `-D=` is a delimiter.
struct OptionScanner {
  enum Token {
    case option(Option, value: String?, isShort: Bool)
    case word(String)
  }

  private let options: [Option]
  /// The arguments that were not scanned yet.
  private(set) var remainingArguments: ArraySlice<String>
  /// The argument that was scanned last.
  private(set) var currentArgument = ""
  /// The rest of a word of short options.
  private var remainingShortOptions = Substring()
  var hasRemainingShortOptions: Bool { !remainingShortOptions.isEmpty }
  /// Whether `--` was found.
  private(set) var isPastOptions = false
  /// The option at the end whose value is missing.
  private(set) var optionWithoutValue: Option?

  init(arguments: ArraySlice<String>, options: [Option]) {
    (remainingArguments, self.options) = (arguments, options)
  }

  /// The next option or word; nil at the end.
  mutating func next() throws(UsageError) -> Token? {
    if !remainingShortOptions.isEmpty { return try scanShortOption() }
    guard let argument = remainingArguments.popFirst() else { return nil }
    self.currentArgument = argument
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
    let mark = text.utf8.firstIndex(of: UInt8(ascii: "="))
    let name = String(text[..<(mark ?? text.endIndex)])
    let attached = mark.map { String(text[text.utf8.index(after: $0)...]) }
    guard let option = options.first(where: { $0.longName == name || $0.aliases.contains(name) }) else {
      throw Suggestion.unknownOption("--\(name)", among: options)
    }
    return .option(
      option, value: try scanValue(of: option, name: "--\(name)", attached: attached), isShort: false)
  }

  private mutating func scanShortOption() throws(UsageError) -> Token {
    let letter = remainingShortOptions.unicodeScalars.removeFirst()
    let name = "-\(letter)"
    guard let option = options.first(where: { $0.shortName == letter }) else {
      throw Suggestion.unknownOption(name, among: options)
    }
    var attached = remainingShortOptions.isEmpty ? nil : String(remainingShortOptions)
    // Other options follow.
    if case .none(let mark) = option.argument, attached != nil, attached != mark {
      return .option(option, value: nil, isShort: true)
    }
    remainingShortOptions = ""
    if let text = attached, text.utf8.first == UInt8(ascii: "="), option.longName != "delimiter" {
      attached = String(text.dropFirst())
    }
    return .option(option, value: try scanValue(of: option, name: name, attached: attached), isShort: true)
  }

  private mutating func scanValue(
    of option: Option, name: String, attached: String?
  ) throws(UsageError) -> String? {
    switch option.argument {
    case .none(let mark):
      guard attached == nil || attached == mark else {
        throw UsageError("\(name) takes no value\(mark.map { " but \($0)" } ?? "")")
      }
      if attached == nil, mark != nil, remainingArguments.first == mark { remainingArguments.removeFirst() }
      return nil
    case .required:
      guard let value = attached ?? remainingArguments.popFirst() else {
        optionWithoutValue = option
        throw UsageError("\(name) needs a value: \(name) <\(option.valueName)>")
      }
      return value
    case .optional: return attached
    case .optionalInNextWord(let accepts):
      return attached ?? (remainingArguments.first.map(accepts) == true ? remainingArguments.popFirst() : nil)
    }
  }
}
