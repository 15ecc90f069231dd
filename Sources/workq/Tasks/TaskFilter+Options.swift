internal import WorkQueue

extension TaskFilter {
  static var optionGroup: OptionGroup { OptionGroup(title: "Choosing tasks", options: options) }

  /// Refuses an empty ID, because an unset variable in a script must not look like a task that is gone.
  func validateIDs() throws(UsageError) {
    try throwUsageError(if: messageIDs.contains(""), reason: "--id: the id is empty")
  }

  /// The filter as the options of a command line for a shell.
  var arguments: String {
    let ids = messageIDs.sorted().map { "--id \(Quoted.shellWord($0))" }
    let texts = requiredTexts.map { "--grep \(Quoted.shellWord($0))" }
    let headers = requiredHeaders.map {
      "--match \(Quoted.shellWord("\($0.name)=\($0.value.scalarText ?? "")"))"
    }
    return (ids + texts + headers).joined(separator: " ")
  }

  /// The options that choose tasks.
  static var options: [Option] {
    [
      .value(
        "id", valueName: "id", repeats: true, common: true, summary: "Only the task with this message id",
        details: """
          If the id is a UUID, like those that workq generates, its first eight characters are enough, provided \
          that they are unique. Can be repeated.
          """
      ) { (settings, value) throws(UsageError) in
        settings.filter.messageIDs.insert(try OptionValue.parseShortString(value))
      },
      .value(
        "match", valueName: "header=value", repeats: true, common: true,
        summary: "Only tasks with this header",
        details: """
          Headers come from `publish --header`, and `workq peek` shows them. Can be repeated; then all headers \
          must match.
          """
      ) { (settings, value) throws(UsageError) in
        let forms: String = "HEADER=VALUE" + (value.contains("=") ? "" : "; to search the body, use --grep")
        settings.filter.requiredHeaders.append(try OptionValue.parseTableEntry(value, acceptedForms: forms))
      },
      .value(
        "grep", valueName: "text", repeats: true, common: true,
        summary: "Only tasks whose body or error has this text",
        details: """
          In a JSON body, escapes are decoded, too, so `a/b` finds `a\\/b`. For a failed task, workq also searches the \
          last attempt's reason and error, as `workq failed` shows them, and the last 1024 bytes of its stderr. The \
          text is not a pattern, and case matters. Can be repeated; then all texts must occur.
          """
      ) { (settings, value) throws(UsageError) in
        guard !value.isEmpty else { throw UsageError("the text is empty") }
        settings.filter.requiredTexts.append(value)
      },
    ]
  }
}
