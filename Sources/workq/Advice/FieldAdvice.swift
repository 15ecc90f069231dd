internal import SystemSupport
internal import WorkQueue

/// Finds the names in braces that a worker's command gets as they are, although they may be meant as fields.
///
/// Only a task can tell whether such a name is a mistake, so `FieldGuard` compares the names with each task.
struct FieldAdvice {
  /// The programs in whose own syntax `{name}` can have the name of a field.
  private static let programsWithOwnNames: Set<String> = [
    "awk", "gawk", "gh", "gojq", "jaq", "jq", "mawk", "parallel", "xargs", "yq",
  ]

  /// The texts between the braces: of `{name}` without `--fields`, and of `{{name}}` with it.
  let placeholders: [String]
  private let replacesFields: Bool

  init(_ settings: Settings) {
    let work = settings.work
    let command = settings.operands
    replacesFields = work.command.replacement == .bodyAndFields
    let allowsFields = work.batchSize == nil && work.residentFormat == nil
    let hasOwnNames = command.contains { Self.programsWithOwnNames.contains(CommandScript.basename(of: $0)) }
    guard allowsFields, !hasOwnNames, !work.command.alsoPassesBodyOnStdin else {
      placeholders = []
      return
    }
    let code = CodeWord.all(in: command).map(\.text)
    let words = command.dropFirst().filter { !code.contains($0) }
    placeholders = words.flatMap(replacesFields ? Self.escapedNames(in:) : Self.names(in:))
  }

  /// Returns why the command must not run, if one of `placeholders` has turned out to name a field.
  func reasonForLoss(of placeholder: String) -> String {
    let name = Quoted.escaped(placeholder)
    let cure = replacesFields ? "write {\(name)} instead of {{\(name)}}" : "use --fields"
    return "the command gets '{\(name)}' as it is, although the task has such a field "
      + "(for its value, \(cure); \(CommandAdvice.overrideAdvice))"
  }

  private static func names(in word: String) -> [String] {
    Placeholders(in: word.octets, withFields: true).fieldNames
  }

  private static func escapedNames(in word: String) -> [String] {
    names(in: Placeholders(in: word.octets, withFields: true).literalText).filter {
      word.contains("{{\($0)}}")
    }
  }
}
