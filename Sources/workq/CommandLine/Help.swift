/// Builds the help texts of the program and its subcommands from the tables of options.
enum Help {
  static let programSummary: String = "Work queues on RabbitMQ, from the shell"
  private static let programExamples: String = """
    $ workq work -- ./resize        run a command for each task
    $ workq publish cat.jpg         publish a task, from another terminal
    $ workq work                    simulate work, and remove the tasks
    """
  static let programDescription: String = """
    workq publishes tasks to a RabbitMQ queue, and runs a command for each task in a queue. The broker \
    confirms each published task. If a worker dies, its tasks are redelivered to another worker.
    To choose the broker, set --url or WORKQ_URL; the default is the broker on this machine. To choose the \
    queue, set --queue or WORKQ_QUEUE; the default is task_queue.
    """
  /// The output of `workq help tutorial`, which has the first steps itself because the manual may not be installed.
  static let tutorial: String = """
    RabbitMQ's Work Queues tutorial, with workq.

    $ workq declare                 create the durable queue task_queue
    $ workq publish Hello...        publish a task; each dot is a second of work
    $ workq work                    simulate the work, until you press Ctrl-C
    $ workq work --prefetch 0       take tasks in turn, even while busy
    $ workq purge                   remove the tasks that still wait

    Start workers in several terminals, and they share the tasks. For a broker on
    another machine, set WORKQ_URL=amqp://user:password@host.

    For real commands, read README.md, which is installed in share/doc/workq.
    """
  private static let exitCodes: String = """
    Exit codes:
      0      Success
      1      A task or a call has failed, or peek or cancel found no task
      3      Some tasks were published or moved, but not all
      64     Usage error in the command line, the URL or another setting
      65     A task is invalid, too large or unroutable
      66     A file cannot be read, or others can read a file with a secret
      69     No connection to the broker
      70     Unexpected reply from the broker, a failed system call, or a bug
      73     The spool or another file cannot be written
      74     Reading stdin or writing stdout failed
      75     Temporary failure, such as a timeout, a full queue or an exceeded limit
      77     Access refused: check the user, password, virtual host and permissions
      78     A queue is missing, has other properties or does not support this
      128+N  Killed by signal N
    For a subcommand's own cases, see its manual, such as: man workq-work
    """

  private static let subcommandColumnWidth: Int = 10
  /// The indentation of the text below an option's heading in the help of `--help`.
  private static let optionTextIndent: Int = 6

  /// Returns the output of `-h` or `--help`, without a newline at the end.
  ///
  /// Without a subcommand, the text describes the program as a whole.
  static func text(for subcommand: Subcommand?, isShort: Bool) -> String {
    guard let subcommand else { return programHelp(isShort: isShort).joined(separator: "\n") }
    let lines = isShort ? shortHelp(for: subcommand) : longHelp(for: subcommand)
    return lines.joined(separator: "\n")
  }

  /// Returns the help of `-h`, which has one line for each common option.
  ///
  /// `HelpTests` limits this help to 40 lines.
  private static func shortHelp(for subcommand: Subcommand) -> [String] {
    let options = subcommand.options
    let commonOptions = options.filter(\.isCommon)
    let margin = "  "
    let headingWidth = (commonOptions.map { shortHeading(of: $0).count }.max() ?? 0) + margin.count
    let lines = commonOptions.map { option in
      let heading = shortHeading(of: option).padded(to: headingWidth)
      return margin + heading + shortSummary(of: option, indent: margin.count + headingWidth)
    }
    let omittedCount = options.count - commonOptions.count
    let more = omittedCount == 1 ? "1 more option" : "\(omittedCount) more options"
    return introduction(for: subcommand) + [""] + lines + [
      "", "For \(more) and all details, run: workq \(subcommand.name) --help",
    ]
  }

  /// Returns an option's heading without its aliases, indented so that all long names begin in one column.
  private static func shortHeading(of option: Option) -> String {
    var option = option
    option.aliases = []
    return option.shortName == nil ? "    \(option.heading)" : option.heading
  }

  /// Returns an option's summary, followed by its default value if that fits on the line.
  private static func shortSummary(of option: Option, indent: Int) -> String {
    let summary = HelpMarkup.plainText(option.summary)
    let full = option.defaultValue.isEmpty ? summary : "\(summary) (default: \(option.defaultValue))"
    return indent + full.count > HelpMarkup.lineWidth ? summary : full
  }

  private static func longHelp(for subcommand: Subcommand) -> [String] {
    let description = subcommand.description.split(separator: "\n")
      .flatMap { [""] + HelpMarkup.lines(String($0), indent: 0) }
    let groups = subcommand.optionGroups() + Invocation.commonOptionGroups
    return introduction(for: subcommand) + description + groups.flatMap(section)
  }

  private static func introduction(for subcommand: Subcommand) -> [String] {
    ["\(subcommand.summary).", "", subcommand.examples, "", "Usage: workq \(subcommand.usage)"]
  }

  private static func programHelp(isShort: Bool) -> [String] {
    var lines = ["\(programSummary).", "", programExamples, ""]
    lines.append("Usage: workq [options] subcommand [options] [arguments]")
    if !isShort { lines += [""] + HelpMarkup.lines(programDescription, indent: 0) }
    for section in Subcommand.Section.allCases {
      lines += ["", "\(section.rawValue):"]
      lines += Subcommand.all(in: section).map {
        "  \($0.name.padded(to: subcommandColumnWidth))\($0.summary)"
      }
    }
    guard !isShort else {
      return lines + [
        "", "For a subcommand's options, run: workq <subcommand> -h (all details: --help)",
        "For the first steps, run: workq help tutorial",
      ]
    }
    lines += (Invocation.commonOptionGroups + [.program]).flatMap(section)
    return lines + ["", exitCodes]
  }

  private static func section(_ group: OptionGroup) -> [String] {
    var lines = ["", "\(group.title):"]
    if !group.introduction.isEmpty { lines += HelpMarkup.lines(group.introduction, indent: 0) }
    for option in group.options {
      lines.append("  \(option.heading)")
      let details = option.details.isEmpty ? "" : " \(option.details)"
      let text = "\(option.summary)\(defaultAndEnvironment(of: option)).\(details)"
      lines += HelpMarkup.lines(text, indent: optionTextIndent)
    }
    return lines
  }

  /// Returns a remark in parentheses about an option's default value and environment variables, if it has any.
  private static func defaultAndEnvironment(of option: Option) -> String {
    let environment = option.environmentVariables.joined(separator: ", ")
    let remarks = [("default", option.defaultValue), ("environment", environment)]
      .filter { !$1.isEmpty }.map { "\($0): \($1)" }
    return remarks.isEmpty ? "" : " (\(remarks.joined(separator: "; ")))"
  }
}
