/// A parsed command line.
enum Invocation {
  /// The program only prints this text, such as the help or the version.
  case print(String)
  case run(Subcommand, Settings)

  /// The options of all subcommands, which can also precede the subcommand.
  static var commonOptionGroups: [OptionGroup] { [.connection, .output] }
  static var optionsBeforeSubcommand: [Option] { (commonOptionGroups + [.program]).flatMap(\.options) }

  /// Parses the arguments after the program's name.
  ///
  /// - Throws: A usage failure, whose message says what is accepted or which help to read.
  static func parse(_ arguments: [String]) throws(Failure) -> Invocation {
    guard let first = arguments.first else { return .print(Help.text(for: nil, isShort: true)) }
    if first == ShellCompletions.hiddenSubcommand {
      return .print(ShellCompletions.candidates(for: arguments.dropFirst()))
    }
    var parser = CommandLineParser(arguments: arguments, options: optionsBeforeSubcommand)
    let invocation: Invocation
    do throws(UsageError) { invocation = try parser.parse() } catch {
      guard let slip = slips(in: arguments, of: parser.subcommand).first else {
        throw Failure(.usage, message: "\(error.reason) (\(error.advice ?? parser.defaultAdvice))")
      }
      throw Failure(.usage, message: slip.isFatal ? slip.message : "\(error.reason); \(slip.message)")
    }
    guard case .run(let subcommand, var settings) = invocation else { return invocation }
    for slip in slips(in: arguments, of: subcommand) {
      if slip.isFatal { throw Failure(.usage, message: slip.message) }
      settings.unsuppressedWarnings.append(slip.message)
    }
    return .run(subcommand, settings)
  }

  /// Returns the slips of a command line; `subcommand` is nil if the parser has not found one.
  private static func slips(in arguments: [String], of subcommand: Subcommand?) -> [Slip] {
    var comment: Slip?
    if let subcommand, case .workerCommand = subcommand.operands,
      let value = Environment.path("WORKQ_OPTIONS")
    {
      comment = ServiceFileAdvice.slip(inOptions: value.bytes, arguments: arguments, of: subcommand)
    }
    let dash: Slip? = PastedDashAdvice.slip(
      in: arguments, of: subcommand, isAtTerminal: Console.stderrIsTerminal)
    return [comment, dash].compactMap { $0 }
  }
}
