/// The help of the program and its subcommands, from the tables of options.
enum Help {
  static let programSummary = "Work queues on RabbitMQ, from the shell"
  private static let programExamples = """
    $ workq work -- ./resize        run a command for each task
    $ workq publish cat.jpg         publish a task, from another terminal
    $ workq work                    simulate work, and remove the tasks
    """
  static let programDescription = """
    workq publishes tasks to a RabbitMQ queue, and runs a command for each task in a queue. The broker \
    confirms each published task and stores it on disk. If a worker dies, its tasks are redelivered to \
    another worker.
    To choose the broker, set --url or WORKQ_URL; the default is the broker on this machine. To choose the \
    queue, set --queue or WORKQ_QUEUE; the default is task_queue.
    """

  /// The output of `-h` or `--help`, without a newline at the end.
  static func text(for subcommand: Subcommand?, isShort: Bool) -> String {
    let lines =
      subcommand.map { isShort ? shortHelp(for: $0) : longHelp(for: $0) } ?? programHelp(isShort: isShort)
    return lines.joined(separator: "\n")
  }

  /// At most 40 lines: the most used options, one line each.
  private static func shortHelp(for subcommand: Subcommand) -> [String] {
    let options = subcommand.options
    let common = options.filter(\.isCommon)
    let width = (common.map { shortHeading(of: $0).count }.max() ?? 0) + 4
    let lines = common.map {
      "  \(shortHeading(of: $0).padded(to: width - 2))\(shortSummary(of: $0, indent: width))"
    }
    let rest = options.count - common.count
    let more = rest == 1 ? "1 more option" : "\(rest) more options"
    return introduction(for: subcommand) + [""] + lines + [
      "", "For \(more) and all details, run: workq \(subcommand.name) --help",
    ]
  }

  /// The names without aliases, in columns.
  private static func shortHeading(of option: Option) -> String {
    var option = option
    option.aliases = []
    return option.shortName == nil ? "    \(option.heading)" : option.heading
  }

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
    lines += ["", "Subcommands:"]
    lines += Subcommand.all.map { "  \($0.name.padded(to: 10))\($0.summary)" }
    guard !isShort else {
      return lines + ["", "For a subcommand's options, run: workq <subcommand> -h (all details: --help)"]
    }
    return lines + (Invocation.commonOptionGroups + [.program]).flatMap(section)
  }

  private static func section(_ group: OptionGroup) -> [String] {
    var lines = ["", "\(group.title):"]
    if !group.introduction.isEmpty { lines += HelpMarkup.lines(group.introduction, indent: 0) }
    for option in group.options {
      lines.append("  \(option.heading)")
      let details = option.details.isEmpty ? "" : " \(option.details)"
      lines += HelpMarkup.lines("\(option.summary)\(defaultAndEnvironment(of: option)).\(details)", indent: 6)
    }
    return lines
  }

  /// The default and the environment.
  private static func defaultAndEnvironment(of option: Option) -> String {
    let environment = option.environmentVariables.joined(separator: ", ")
    let remarks = [("default", option.defaultValue), ("environment", environment)]
      .filter { !$1.isEmpty }.map { "\($0): \($1)" }
    return remarks.isEmpty ? "" : " (\(remarks.joined(separator: "; ")))"
  }
}

/// The markup of the option table's texts, and its rendering as plain text.
///
/// Backticks enclose literals, `<n>` is a value, and a line is a paragraph. The manual has macros for these, for
/// options, variables and references like workq-work(1).
enum HelpMarkup {
  static let lineWidth = 80

  /// Paragraphs as indented lines for a terminal.
  static func lines(_ text: String, indent: Int) -> [String] {
    text.utf8.split(separator: UInt8(ascii: "\n")).flatMap { paragraph in
      wrapped(plainText(String(Substring(paragraph))), indent: indent)
    }
  }

  /// Text without markup.
  static func plainText(_ text: String) -> String {
    let (mark, quote) = (UInt8(ascii: "`"), UInt8(ascii: "'"))
    guard text.utf8.contains(mark) else { return text }
    return String(decoding: text.utf8.map { $0 == mark ? quote : $0 }, as: UTF8.self)
  }

  /// Counts bytes instead of characters, in a tenth of the time: the table is ASCII.
  private static func wrapped(_ paragraph: String, indent: Int) -> [String] {
    let space = UInt8(ascii: " ")
    let margin = [UInt8](repeating: space, count: indent)
    var (lines, line) = ([String](), margin)
    for word in paragraph.utf8.split(separator: space) {
      if line.count > indent, line.count + 1 + word.count > lineWidth {
        lines.append(String(decoding: line, as: UTF8.self))
        line = margin
      }
      if line.count > indent { line.append(space) }
      line.append(contentsOf: word)
    }
    return lines + [String(decoding: line, as: UTF8.self)]
  }
}
