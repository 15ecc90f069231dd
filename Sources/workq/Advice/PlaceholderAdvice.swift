internal import SystemSupport
internal import WorkQueue

/// Finds the braces in a worker's command that look like placeholders and are none, or the other way round.
///
/// The command line alone shows these mistakes; `FieldAdvice` has those that depend on a task.
struct PlaceholderAdvice {
  /// The programs that have placeholders of their own, or other uses for `{}`.
  private static let programsWithBraces: Set<String> = [
    "curl", "fd", "fdfind", "find", "jq", "parallel", "xargs",
  ]
  /// Common programs that have no templates and know no variables of workq, so that a path such as `out/{name}` is a mistake.
  ///
  /// Any other program may fill in such a path itself, as map tools do with `{z}/{x}/{y}.png`.
  private static let plainPrograms: Set<String> = [
    "convert", "cp", "curl", "ffmpeg", "ln", "magick", "mkdir", "mv", "rm", "rsync", "scp", "touch", "wget",
  ]
  private static let fieldsAdvice: String = "for a field of a JSON task, use --fields"

  private typealias Mistake = (problem: String, cure: String)

  let work: WorkSettings
  let command: [String]
  let script: CommandScript?

  /// Why every task would get a wrong argument; nil if no reason is known, or if `--stdin` says that the command is right.
  var reasonForLoss: String? {
    guard !work.command.alsoPassesBodyOnStdin else { return nil }
    if insertsRowBesideField {
      return "in the command's JSON, '{}' would insert the whole row, with all its fields "
        + "(for an empty object, write {{}}; if the row is meant, add --stdin)"
    }
    return mistake.map { "\($0.problem) (\($0.cure); \(CommandAdvice.overrideAdvice))" }
  }

  /// Whether a JSON template that selects fields also has a `{}` outside its strings, which then looks like an empty object.
  private var insertsRowBesideField: Bool {
    guard work.command.replacement == .bodyAndFields else { return false }
    return command.dropFirst().map { Placeholders(in: $0.octets, withFields: true) }
      .contains { $0.insertsBodyAsJSONValue && !$0.fieldNames.isEmpty }
  }

  /// Returns the error for an operand of `work` that is meant as the name of a placeholder, as in xargs(1)'s `-I KEY`.
  ///
  /// The operand may also be the queue, as in `work -I logs -- gzip logs/{}`, but then the command has a placeholder.
  static func error(forOperandAt index: Int, in arguments: [String]) -> UsageError? {
    guard let option = arguments[..<index].last, ["-I", "--replace"].contains(option) else { return nil }
    let name: String = arguments[index]
    let commandArguments: ArraySlice<String> = arguments[index...].drop { $0 != "--" }.dropFirst(2)
    let withFields: Bool = arguments.prefix { $0 != "--" }.contains("--fields")
    guard commandArguments.contains(where: { $0.contains(name) }),
      commandArguments.allSatisfy({ Placeholders(in: $0.octets, withFields: withFields).first == nil })
    else { return nil }
    return UsageError(
      "\(option) takes no name",
      advice: "leave out '\(Quoted.escaped(name))', and write {} for it in the command")
  }

  private var mistake: Mistake? {
    guard work.command.replacesPlaceholders else { return missingOptionMistake }
    let arguments = command.dropFirst()
    let hasPlaceholder = arguments.contains { work.firstPlaceholder(in: $0) != nil }
    guard work.command.replacement == .body else {
      let problem = "--fields has no effect: no argument contains a placeholder such as {name}"
      return hasPlaceholder ? nil : (problem, "add one, or leave out --fields")
    }
    let guesses = arguments.map { Placeholders(in: $0.octets, withFields: true) }
    guard hasPlaceholder else {
      let problem = "--replace has no effect: no argument contains {}"
      guard let name = guesses.flatMap(\.fieldNames).first(where: Self.looksLikeName) else {
        return (problem, "add {} for the task, or leave out -I")
      }
      return ("\(problem), and '{\(name)}' stays as it is", Self.fieldsAdvice)
    }
    guard hasProgramWithoutTemplates, let name = guesses.lazy.compactMap(Self.unknownNameInPath).first else {
      return nil
    }
    return (
      "--replace does not know '{\(name)}', and leaves it in the path",
      "use {}, {/}, {//}, {.} or {/.}; \(Self.fieldsAdvice)"
    )
  }

  private var hasProgramWithoutTemplates: Bool {
    Self.names(anyOf: Self.plainPrograms, in: CommandScript.withoutLaunchers(command).prefix(1))
  }

  private var missingOptionMistake: Mistake? {
    if let word = Self.pathWithPlaceholder(in: command) {
      let value = word.placeholder == "{}" ? "the task" : "a part of the task"
      return (
        "the command gets '\(word.text)' as it is", "to replace \(word.placeholder) with \(value), add -I"
      )
    }
    guard let script, script.isInline, let shell = script.shellScript else { return nil }
    // A script that prints `{}` probably prints JSON.
    let commands = shell.commands.filter { !["echo", "printf"].contains($0.name) }
    guard let word = commands.lazy.compactMap({ Self.pathWithPlaceholder(in: $0.words) }).first else {
      return nil
    }
    return (
      "the script gets \(word.placeholder) as it is",
      "to have the task as $1, use -I -- sh -c '... \"$1\"' sh \(word.placeholder)"
    )
  }

  /// Returns the first word that is a placeholder of `-I` or a path with one, unless the program has its own use for braces.
  private static func pathWithPlaceholder(in words: [String]) -> (text: String, placeholder: String)? {
    for word in words where word.utf8.contains(UInt8(ascii: "{")) {
      guard let placeholder = Placeholders(in: word.octets, withFields: false).first,
        isAlphanumeric(word, orIn: "_./+=,@%~{}-")
      else { continue }
      return names(anyOf: programsWithBraces, in: words) ? nil : (word, placeholder)
    }
    return nil
  }

  /// Returns the name in an argument such as `out/{name}`, `{name}.png` or GNU parallel's `{2}`.
  private static func unknownNameInPath(_ argument: Placeholders) -> String? {
    guard let name = argument.fieldNames.first(where: looksLikeName) else { return nil }
    let text = argument.literalText
    if text.isEmpty { return name.allSatisfy(\.isNumber) ? name : nil }
    let isPath = text.contains(where: "/.".contains) && isAlphanumeric(text, orIn: "_./+=,:~-")
    // A URL may be a template for the server.
    return isPath && !text.contains("://") ? name : nil
  }

  private static func looksLikeName(_ text: String) -> Bool { isAlphanumeric(text, orIn: "_./+#% -") }

  private static func isAlphanumeric(_ text: String, orIn punctuation: String) -> Bool {
    text.allSatisfy { $0.isLetter || $0.isNumber || punctuation.contains($0) }
  }

  private static func names(anyOf programs: Set<String>, in words: some Sequence<String>) -> Bool {
    words.contains { programs.contains(CommandScript.basename(of: $0)) }
  }
}
