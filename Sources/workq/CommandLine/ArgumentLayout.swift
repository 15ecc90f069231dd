/// Records where options stood relative to the words of a command line.
///
/// The order has no effect on the settings, but it shows when an argument may have been meant differently.
/// Options are listed once each, with their dashes. A `--` after the first word is listed like an option.
struct ArgumentLayout: Equatable {
  /// An optional value that was given as a separate argument, as in `--wait 60`.
  struct DetachedValue: Equatable {
    let text: String
    /// Whether the argument after the value is a word, and neither an option nor `--`.
    let isFollowedByWord: Bool
  }

  /// An argument that was read as a short option with an attached value, although it looks like a random id.
  struct MisreadID: Equatable {
    let argument: String
    /// The long name of the option.
    let option: String
  }

  /// A duration whose unit was typed as a separate word, as in `--delay 2 hours`.
  struct SplitDuration: Equatable {
    /// The long name of the option.
    let option: String
    let number: String
    let word: String
    /// The suffix that the word stands for, such as "h".
    let unit: String
  }

  private(set) var optionsBeforeFirstWord: [String] = []
  private(set) var optionsAfterFirstWord: [String] = []
  /// The options that have a word before them, and another word between them and `--`.
  private(set) var optionsBetweenWords: [String] = []
  /// The detached values, by the long name of their option.
  private(set) var detachedValues: [String: DetachedValue] = [:]
  /// The words that directly follow an option whose optional value was omitted, by the option's long name.
  private(set) var wordsAfterOmittedValues: [String: String] = [:]
  private(set) var idsReadAsOptions: [MisreadID] = []
  private(set) var splitDurations: [SplitDuration] = []

  /// Records the token that `scanner` has just returned, which stands before `--` or directly after it.
  mutating func record(_ token: OptionScanner.Token?, followsWord: Bool, scanner: OptionScanner) {
    if scanner.isPastOptions {
      if followsWord { optionsAfterFirstWord.append("--") }
    } else if case .option(let option, let value, let isShort) = token {
      record(option, value: value, isShort: isShort, followsWord: followsWord, scanner: scanner)
    } else if case .word = token {
      optionsBetweenWords = optionsAfterFirstWord
    }
  }

  private mutating func record(
    _ option: Option, value: String?, isShort: Bool, followsWord: Bool, scanner: OptionScanner
  ) {
    let name = isShort ? option.names[0] : "--\(option.longName)"
    if followsWord {
      if !optionsAfterFirstWord.contains(name) { optionsAfterFirstWord.append(name) }
    } else if !optionsBeforeFirstWord.contains(name) {
      optionsBeforeFirstWord.append(name)
    }
    if isShort, let value, scanner.hasAttachedValue, TaskWordAdvice.looksLikeID(value, asValueOf: option) {
      idsReadAsOptions.append(MisreadID(argument: scanner.currentArgument, option: option.longName))
    }
    let nextWord = scanner.remainingArguments.first.flatMap { $0.hasPrefix("-") ? nil : $0 }
    switch option.argument {
    case .optional where value == nil:
      wordsAfterOmittedValues[option.longName] = nextWord
    case .optionalInNextWord:
      guard let value, !scanner.currentArgument.contains("=") else { break }
      detachedValues[option.longName] = DetachedValue(text: value, isFollowedByWord: nextWord != nil)
    case .required where option.valueName == "duration":
      guard let value, value.last?.isNumber == true, let nextWord,
        let unit = TaskWordAdvice.unit(named: nextWord)
      else { break }
      splitDurations.append(SplitDuration(option: option.longName, number: value, word: nextWord, unit: unit))
    case .none, .required, .optional:
      break
    }
  }
}
