/// One option of the command line, with everything that the parser, the help, the manual and the completions need.
struct Option {
  /// Whether and how an option takes a value.
  enum Argument {
    /// The option takes no value.
    ///
    /// A placeholder may follow without any effect, so that `-I`, `-I{}` and `-I {}` are equivalent for users of
    /// xargs(1).
    case none(placeholder: String?)
    /// The option needs a value, as in `-q NAME`, `-qNAME`, `--queue NAME` or `--queue=NAME`.
    case required
    /// The option may have a value after `=`, as in `--spool` or `--spool=DIR`.
    case optional
    /// The option may have a value after `=`, or in the next word if the closure accepts that word, as in `--watch 5s`.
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
    /// A word that the option accepts besides values that cannot be completed.
    case keyword(String)
    /// The ids of running tasks.
    case runningTaskIDs
    /// The names of the work queues in the registry.
    case workQueues
    /// The names of the work queues in the registry, and of their retry, delay and failed queues.
    case allQueues
  }

  /// The long name, without the dashes.
  let longName: String
  var shortName: Unicode.Scalar?
  /// Other long names.
  var aliases: [String] = []
  let argument: Argument
  /// The name of the value in the help, which is empty for a flag.
  var valueName: String = ""
  var shellCompletion: ShellCompletion = .none
  /// Whether the option can be given several times, with each value taking effect.
  var isRepeatable: Bool = false
  /// Whether the short help of `-h` shows the option.
  let isCommon: Bool
  /// The default value that the help shows, which is empty if there is no default or if the details describe it.
  var defaultValue: String = ""
  /// The environment variables that supply the value if the option is not given, in order of precedence.
  var environmentVariables: [String] = []
  /// A one-line description, which is an imperative or a noun phrase without a full stop.
  let summary: String
  private let detailsText: String
  /// The long names of the options that must not be given with this option, each with a reason that may be empty.
  ///
  /// The parser refuses such a combination, the help names the options, and the completions omit them.
  var excludes: KeyValuePairs<String, String> = [:]
  /// The long names of the options of which at least one must be given with this option.
  var needs: [String] = []
  /// Applies the option to the settings; the value is nil if none was given.
  let apply: (inout Settings, String?) throws(UsageError) -> Void

  /// Creates an option that takes no value.
  static func flag(
    _ long: String, short: Unicode.Scalar? = nil, aliases: [String] = [], placeholder: String? = nil,
    common: Bool = false, summary: String, details: String = "",
    excludes: KeyValuePairs<String, String> = [:], needs: [String] = [],
    apply: @escaping (inout Settings) throws(UsageError) -> Void
  ) -> Option {
    Option(
      longName: long, shortName: short, aliases: aliases, argument: .none(placeholder: placeholder),
      isCommon: common, summary: summary, detailsText: details, excludes: excludes, needs: needs
    ) { (settings, _) throws(UsageError) in try apply(&settings) }
  }

  /// Creates an option that needs a value.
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

  /// Creates an option whose value can be omitted.
  static func optionalValue(
    _ long: String, valueName: String, acceptsNextWord: ((String) -> Bool)? = nil,
    complete completion: ShellCompletion = .none, common: Bool = false, default defaultValue: String = "",
    summary: String, details: String = "",
    excludes: KeyValuePairs<String, String> = [:], needs: [String] = [],
    apply: @escaping (inout Settings, String?) throws(UsageError) -> Void
  ) -> Option {
    Option(
      longName: long, argument: acceptsNextWord.map(Argument.optionalInNextWord) ?? .optional,
      valueName: valueName, shellCompletion: completion, isCommon: common, defaultValue: defaultValue,
      summary: summary, detailsText: details, excludes: excludes, needs: needs, apply: apply)
  }

  /// All names with their dashes, beginning with the short name.
  var names: [String] { (shortName.map { ["-\($0)"] } ?? []) + ([longName] + aliases).map { "--\($0)" } }

  /// The sentences that follow the summary in the long help, in the markup that `HelpMarkup` describes.
  var details: String {
    let excluded =
      excludes.isEmpty ? "" : "Cannot be used with \(Self.formatAlternatives(excludes.map(\.key)))."
    let needed = needs.isEmpty ? "" : "Needs \(Self.formatAlternatives(needs))."
    return [detailsText, excluded, needed].filter { !$0.isEmpty }.joined(separator: " ")
  }

  /// Joins long names into a phrase such as "--lines, --null or --jsonl".
  private static func formatAlternatives(_ names: [String]) -> String {
    Quoted.list(names.map { "--\($0)" }, conjunction: "or")
  }

  /// Returns whether either option excludes the other.
  func conflicts(with other: Option) -> Bool {
    excludes.contains { $0.key == other.longName } || other.excludes.contains { $0.key == longName }
  }

  /// Throws if two of the given options exclude each other, or if an option lacks another option that it needs.
  static func validateCombination(_ given: [Option], settings: Settings) throws(UsageError) {
    for option in given {
      for (name, reason) in option.excludes where given.contains(where: { $0.longName == name }) {
        let explanation = reason.isEmpty ? "" : ": \(reason)"
        throw UsageError("--\(name) and --\(option.longName) cannot be used together\(explanation)")
      }
      guard option.needs.isEmpty || given.contains(where: { option.needs.contains($0.longName) }) else {
        throw UsageError(
          "--\(option.longName) needs \(formatAlternatives(option.needs))",
          advice: Suggestion.replacement(forLone: option, settings: settings))
      }
    }
  }

  /// The option's names and value as the help shows them, such as `-q, --queue <name>`.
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
  var introduction: String = ""
  let options: [Option]
}
