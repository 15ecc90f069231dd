/// One option of the command line: what the parser, the help, the manual and the completions know about it.
struct Option {
  /// Whether a value follows.
  enum Argument {
    /// No. But a mark may, which says the same: `-I`, `-I{}` or `-I {}`, as for xargs(1).
    case none(placeholder: String?)
    /// `-q NAME`, `-qNAME`, `--queue NAME` or `--queue=NAME`.
    case required
    /// `--spool` or `--spool=DIR`.
    case optional
    /// `--watch`, `--watch=5s` or `--watch 5s`: the next word is the value when the closure accepts it.
    ///
    /// The help shows only the form with `=`, because the next word may also be meant as an operand.
    case optionalInNextWord((String) -> Bool)
  }

  /// How a shell completes the value.
  enum ShellCompletion {
    case none
    case file
    case directory
    case values([String])
    /// The ids of running tasks.
    case runningTaskIDs
  }

  /// The long name, without the dashes.
  let longName: String
  var shortName: Unicode.Scalar?
  /// Other long names.
  var aliases: [String] = []
  let argument: Argument
  /// The value's name in the help; empty for a flag.
  var valueName = ""
  var shellCompletion = ShellCompletion.none
  /// Whether it can be given several times, and each value counts.
  var isRepeatable = false
  /// Whether `-h` shows it.
  let isCommon: Bool
  /// The default value; empty if there is none, or if the details say it.
  var defaultValue = ""
  /// The environment variables that are used without the option, in order.
  var environmentVariables: [String] = []
  /// One line: an imperative or a noun phrase, without a full stop.
  let summary: String
  private let detailsText: String
  /// Other options that must not be given with it, each with a reason or "", and those of which it needs one.
  ///
  /// The parser refuses them, the help names them, and completions leave them out.
  var excludes: KeyValuePairs<String, String> = [:]
  var needs: [String] = []
  /// Applies the option to the settings; the value is nil if none was given.
  let apply: (inout Settings, String?) throws(UsageError) -> Void

  /// An option without a value.
  static func flag(
    _ long: String, short: Unicode.Scalar? = nil, aliases: [String] = [], placeholder mark: String? = nil,
    common: Bool = false, summary: String, details: String = "",
    excludes: KeyValuePairs<String, String> = [:], needs: [String] = [],
    apply: @escaping (inout Settings) throws(UsageError) -> Void
  ) -> Option {
    Option(
      longName: long, shortName: short, aliases: aliases, argument: .none(placeholder: mark),
      isCommon: common, summary: summary, detailsText: details, excludes: excludes, needs: needs
    ) { (settings, _) throws(UsageError) in try apply(&settings) }
  }

  /// An option with a value.
  static func value(
    _ long: String, short: Unicode.Scalar? = nil, aliases: [String] = [], valueName: String,
    complete completion: ShellCompletion = .none, repeats: Bool = false, common: Bool = false,
    default defaultValue: String = "", environment: [String] = [], summary: String, details: String = "",
    excludes: KeyValuePairs<String, String> = [:], needs: [String] = [],
    apply: @escaping (inout Settings, String) throws(UsageError) -> Void
  ) -> Option {
    Option(
      longName: long, shortName: short, aliases: aliases, argument: .required, valueName: valueName,
      shellCompletion: completion, isRepeatable: repeats, isCommon: common, defaultValue: defaultValue,
      environmentVariables: environment, summary: summary, detailsText: details, excludes: excludes,
      needs: needs
    ) { (settings, value) throws(UsageError) in try apply(&settings, value ?? "") }
  }

  /// An option whose value can be left out.
  static func optionalValue(
    _ long: String, valueName: String, acceptsNextWord apart: ((String) -> Bool)? = nil,
    complete completion: ShellCompletion = .none, common: Bool = false, default defaultValue: String = "",
    summary: String, details: String = "",
    excludes: KeyValuePairs<String, String> = [:], needs: [String] = [],
    apply: @escaping (inout Settings, String?) throws(UsageError) -> Void
  ) -> Option {
    Option(
      longName: long, argument: apart.map(Argument.optionalInNextWord) ?? .optional, valueName: valueName,
      shellCompletion: completion, isCommon: common, defaultValue: defaultValue, summary: summary,
      detailsText: details, excludes: excludes, needs: needs, apply: apply)
  }

  /// All names with their dashes, the short one first.
  var names: [String] { (shortName.map { ["-\($0)"] } ?? []) + ([longName] + aliases).map { "--\($0)" } }

  /// Further sentences, with a markup that `HelpMarkup` explains.
  var details: String {
    let excluded =
      excludes.isEmpty ? "" : "Cannot be used with \(Self.formatAlternatives(excludes.map(\.key)))."
    let needed = needs.isEmpty ? "" : "Needs \(Self.formatAlternatives(needs))."
    return [detailsText, excluded, needed].filter { !$0.isEmpty }.joined(separator: " ")
  }

  /// "--lines, --null or --jsonl".
  private static func formatAlternatives(_ names: [String]) -> String {
    let names = names.map { "--\($0)" }
    let start = names.dropLast().joined(separator: ", ")
    return start.isEmpty ? names[0] : "\(start) or \(names[names.count - 1])"
  }

  func conflicts(with other: Option) -> Bool {
    excludes.contains { $0.key == other.longName } || other.excludes.contains { $0.key == longName }
  }

  /// Refuses options that exclude each other, or that need another one.
  static func validateCombination(_ given: [Option]) throws(UsageError) {
    for option in given {
      for (name, reason) in option.excludes where given.contains(where: { $0.longName == name }) {
        throw UsageError(
          "--\(name) and --\(option.longName) cannot be used together\(reason.isEmpty ? "" : ": \(reason)")")
      }
      guard option.needs.isEmpty || given.contains(where: { option.needs.contains($0.longName) }) else {
        throw UsageError("--\(option.longName) needs \(formatAlternatives(option.needs))")
      }
    }
  }

  /// The names and the value: "-q, --queue <name>".
  var heading: String {
    let names = names.joined(separator: ", ")
    return switch argument {
    case .none: names
    case .required: "\(names) <\(valueName)>"
    case .optional, .optionalInNextWord: "\(names)[=<\(valueName)>]"
    }
  }
}

/// Options that belong together, under one title in the help and in the manual.
struct OptionGroup {
  let title: String
  /// A paragraph before the options, with the markup of `HelpMarkup`.
  var introduction = ""
  let options: [Option]
}

/// Why a command line is refused: what is wrong and, if known, what is accepted instead.
struct UsageError: Error, Equatable {
  let reason: String
  let advice: String?

  init(_ reason: String, advice: String? = nil) {
    self.reason = reason
    self.advice = advice
  }
}

/// Refuses a command line for this reason.
func throwUsageError(
  if isWrong: Bool, reason: @autoclosure () -> String, advice: String? = nil
) throws(UsageError) {
  if isWrong { throw UsageError(reason(), advice: advice) }
}
