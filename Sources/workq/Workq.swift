internal import AMQP
internal import Glibc
internal import WorkQueue

/// The entry point, which runs a command line and turns any error into a message and an exit code.
///
/// `OptionScanner` splits the arguments by the subcommand's table of options, and each option changes a value in
/// `Settings`. The subcommand runs with these settings, and throws a `Failure` with its `ExitStatus`.
enum Workq {
  static func main() {
    StandardStreams.reserveDescriptors()
    let arguments = RawArguments.strings()
    var output = OutputSettings()
    // A usage error must be reported in the requested format, although the options could not be parsed. So until they
    // are, any argument `--json` or `--log=json` before `--` selects that format.
    let words = arguments.prefix { $0 != "--" }
    output.isJSON = words.contains("--json")
    output.logsJSON =
      words.contains("--log=json") || zip(words, words.dropFirst()).contains { $0 == ("--log", "json") }
    do {
      ArgumentScrubber.hidePasswords()
      switch try Invocation.parse(arguments) {
      case .print(let text): output.console.print(text)
      case .run(let subcommand, var settings):
        output = settings.output
        for warning in settings.warnings { output.console.warning(warning) }
        for warning in settings.unsuppressedWarnings { output.console.alwaysWarn(warning) }
        settings.terminalNotes.forEach(output.console.terminalNote)
        settings.connection.usesRegistry = try ConnectionSettings.usesRegistry()
        try subcommand.run(settings)
      }
    } catch let failure as Failure {
      exit(with: failure, output: output)
    } catch let error as AMQPError {
      exit(with: Failure(error, at: ConnectionSettings.hostName), output: output)
    } catch let error as SignalSetupError {
      exit(with: Failure(error, at: ConnectionSettings.hostName), output: output)
    } catch {
      exit(with: Failure(.software, message: "\(error)"), output: output)
    }
  }

  /// Reports a failure, and exits with its code.
  private static func exit(with failure: Failure, output: OutputSettings) -> Never {
    failure.report(to: output.console)
    Glibc.exit(failure.exitCode)
  }
}
