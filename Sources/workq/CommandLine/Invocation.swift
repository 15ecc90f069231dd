/// A parsed command line.
enum Invocation {
  /// The program only prints this text, such as the help or the version.
  case print(String)
  case run(Subcommand, Settings)

  /// The options of all subcommands, which can also precede the subcommand.
  static var commonOptionGroups: [OptionGroup] { [.connection, .output] }

  /// Parses the arguments after the program's name.
  ///
  /// - Throws: A usage failure, whose message says what is accepted or which help to read.
  static func parse(_ arguments: [String]) throws(Failure) -> Invocation {
    guard let first = arguments.first else { return .print(Help.text(for: nil, isShort: true)) }
    if first == ShellCompletions.hiddenSubcommand {
      return .print(ShellCompletions.candidates(for: arguments.dropFirst()))
    }
    let options = (commonOptionGroups + [.program]).flatMap(\.options)
    var parser = CommandLineParser(arguments: arguments, options: options)
    do throws(UsageError) { return try parser.parse() } catch {
      throw Failure(.usage, message: "\(error.reason) (\(error.advice ?? parser.defaultAdvice))")
    }
  }
}
