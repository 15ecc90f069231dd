/// Builds the arguments and the stdin that a process gets for its tasks, for `Command` and for `CommandPreview`.
struct InputBuilder {
  struct Input {
    /// The program and its arguments, each terminated by a NUL.
    let arguments: [UInt8]
    let stdin: [UInt8]
  }

  /// The limit of exec(2) for one string, in bytes, including its NUL.
  private static let maxArgumentSize: Int = 131_072

  let programName: [UInt8]
  /// The program and the arguments that all processes share, each terminated by a NUL.
  let sharedArguments: [UInt8]
  private let options: Command.Options
  /// The arguments after the program, which is never expanded; empty unless placeholders are replaced.
  private let templates: [Placeholders]
  private let firstFieldName: String?

  init(_ options: Command.Options) {
    self.options = options
    let words: [[UInt8]] =
      switch options.program {
      case .arguments(let words): words
      case .shell: ["sh", "-c"].map { Array($0.utf8) }
      }
    programName = words.first ?? []
    sharedArguments = words.flatMap { $0 + [0] }
    let expandedWords = options.replacesPlaceholders ? words.dropFirst() : []
    templates = expandedWords.map { Placeholders(in: $0, withFields: options.replacement == .bodyAndFields) }
    firstFieldName = templates.flatMap { $0.fieldNames }.first
  }

  /// Returns why the command cannot get a body on its stdin, as an argument or as a command line; nil if it can.
  func validationError(for body: [UInt8]) -> RunResult? {
    if let requirement = options.newlineRequirement, case .park(let reason) = requirement.remedy,
      requirement.isViolated(by: body), reachesStdinUndelimited(body)
    {
      return .invalidTask(reason)
    }
    let isShell = options.program == .shell
    guard isShell || options.passesBodyAsArgument || options.replacement == .body else { return nil }
    return Self.validationError(
      for: body, subject: "the task", role: isShell ? "a command line" : "an argument")
  }

  private func reachesStdinUndelimited(_ body: [UInt8]) -> Bool {
    // A NUL ends a record for `read -d ''`.
    guard body.last != 0 else { return false }
    guard case .batch(let format, _, _) = options.mode else { return true }
    // A batch terminates each task, except one that its format cannot represent, which runs alone.
    return format.validationError(for: body) != nil
  }

  private static func validationError(for bytes: [UInt8], subject: @autoclosure () -> String, role: String)
    -> RunResult?
  {
    if bytes.contains(0) {
      return .invalidTask("\(subject()) contains a NUL byte, which \(role) cannot contain")
    }
    guard bytes.count >= maxArgumentSize else { return nil }
    return .invalidTask(
      "\(subject()) has \(bytes.count) bytes, but \(role) can have at most \(maxArgumentSize - 1)")
  }

  /// Returns the input for one task, or throws `invalidTask`.
  func input(for body: [UInt8]) throws(RunResult) -> Input {
    if let error = validationError(for: body) { throw error }
    var arguments = options.replacesPlaceholders ? try expandedArguments(for: body) : sharedArguments
    if options.passesBodyAsArgument { arguments += Placeholders.droppingTrailingNewline(body) + [0] }
    if options.program == .shell { arguments += body + [0] }
    return Input(arguments: arguments, stdin: options.hasBodyOnStdin ? stdin(for: body) : [])
  }

  /// Returns the exact bytes of a body, followed by a newline only if the script's `read` needs one.
  private func stdin(for body: [UInt8]) -> [UInt8] {
    guard let requirement = options.newlineRequirement, requirement.remedy == .append,
      requirement.isViolated(by: body)
    else { return body }
    return body + [UInt8(ascii: "\n")]
  }

  /// Returns the input for several tasks, none of which may have a `validationError(for:)`.
  ///
  /// If the batch has only one task, and `format` cannot represent that task, stdin is as for a single task.
  func input(forBatch tasks: [some CommandTask], format: TaskFormat) -> Input {
    let bodies = tasks.map(\.message.body)
    var stdin: [UInt8] = []
    if options.hasBodyOnStdin {
      if bodies.count == 1, format.validationError(for: bodies[0]) != nil {
        stdin = self.stdin(for: bodies[0])
      } else {
        stdin.reserveCapacity(bodies.reduce(0) { $0 + $1.count + 1 })
        for (index, task) in tasks.enumerated() { format.append(task, number: index + 1, to: &stdin) }
      }
    }
    var arguments = sharedArguments
    if options.passesBodyAsArgument {
      for body in bodies { arguments += Placeholders.droppingTrailingNewline(body) + [0] }
    }
    return Input(arguments: arguments, stdin: stdin)
  }

  private func expandedArguments(for body: [UInt8]) throws(RunResult) -> [UInt8] {
    let fields =
      options.replacement == .bodyAndFields
      ? try TaskFields(body: body, neededFor: firstFieldName) : TaskFields()
    var arguments = programName + [0]
    for (index, template) in templates.enumerated() {
      let argument = try template.expand(body: body, fields: fields)
      // The check of the body is not enough: JSON can escape a NUL, which would begin another argument here.
      let error = Self.validationError(
        for: argument, subject: "the text for argument \(index + 1)", role: "an argument")
      if let error { throw error }
      arguments += argument
      arguments.append(0)
    }
    return arguments
  }
}
