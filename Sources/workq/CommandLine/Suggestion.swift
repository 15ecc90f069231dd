/// Suggestions for a subcommand or an option that does not exist.
enum Suggestion {
  /// The workq command line for a subcommand of other programs.
  private static let subcommandSynonyms: [String: String] = [
    "add": "publish", "enqueue": "publish", "push": "publish", "send": "publish", "submit": "publish",
    "consume": "work", "exec": "work", "run": "work", "start": "work", "worker": "work",
    "list": "status", "ls": "status", "ping": "status",
    "errors": "failed", "logs": "failed", "requeue": "retry", "show": "peek",
    "create": "declare", "delete": "purge --delete",
    "jobs": "ps", "top": "ps --watch", "kill": "cancel", "stop": "pause",
    "version": "--version",
  ]

  /// The workq option, with its value if it needs a certain one, for an option of other programs.
  private static let optionSynonyms: [String: String] = [
    "--max-retries": "--max-attempts", "--retries": "--max-attempts", "--tries": "--max-attempts",
    "-P": "--jobs", "--concurrency": "--jobs", "--max-procs": "--jobs",
    "--halt": "--max-failures", "--help-hidden": "--help", "--once": "--count 1",
    "--stop-when-empty": "--drain",
  ]

  static func unknownSubcommand(_ word: String) -> UsageError {
    let reason = "there is no subcommand '\(Quoted.escaped(word))'"
    if let synonym = subcommandSynonyms[word.lowercased()] {
      return UsageError(reason, advice: "use 'workq \(synonym)'")
    }
    let hint = nearest(to: word, among: Subcommand.names + ["help"]).map { "; did you mean '\($0)'?" } ?? ""
    return UsageError("\(reason)\(hint)")
  }

  /// What is wrong with an option, given with its dashes.
  static func unknownOption(_ name: String, among options: [Option]) -> UsageError {
    let reason = "unknown option '\(Quoted.escaped(name))'"
    if let synonym = optionSynonyms[name] {
      let synonymName = String(synonym.prefix { $0 != " " })
      if options.contains(where: { $0.names.contains(synonymName) }) {
        return UsageError(reason, advice: "use \(synonym)")
      }
    }
    guard name.hasPrefix("--") else { return UsageError(reason) }
    let word = String(name.dropFirst(2))
    let names = options.flatMap { [$0.longName] + $0.aliases }
    let hint = nearest(to: word, among: names).map { "; did you mean '--\($0)'?" } ?? ""
    return UsageError("\(reason)\(hint)")
  }

  /// The only name that begins with the word, or else the nearest one, if it is close.
  static func nearest(to word: String, among names: [String]) -> String? {
    let begun = names.filter { word.count > 1 && $0.hasPrefix(word) }
    if let name = begun.first, begun.count == 1 { return name }
    let near = names.map { (name: $0, distance: editDistance(word.lowercased(), $0)) }
      .min { $0.distance < $1.distance }
    guard let near, near.distance <= 2, near.distance < word.count - 1 else { return nil }
    return near.name
  }

  /// The Levenshtein distance.
  private static func editDistance(_ one: String, _ other: String) -> Int {
    let letters = Array(other)
    var row = Array(0...letters.count)
    for (index, letter) in one.enumerated() {
      var corner = row[0]
      row[0] = index + 1
      for column in letters.indices {
        let changed = corner + (letter == letters[column] ? 0 : 1)
        corner = row[column + 1]
        row[column + 1] = min(changed, row[column] + 1, corner + 1)
      }
    }
    return row[letters.count]
  }
}
