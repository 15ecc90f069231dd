internal import AMQP
internal import WorkQueue

/// The tasks that the `--id` options of `move` and `retry` select.
///
/// An abbreviated UUID is looked up before any task moves, because only a scan of all sources shows that it is unique.
final class IDSelection {
  private let typedIDs: [TypedID]
  /// The whole message ID for each abbreviation that `resolveAbbreviations(in:on:console:)` has found.
  private var resolvedIDs: [TypedID: String] = [:]
  /// The selected IDs that a move has found in a source.
  private var foundIDs: Set<String> = []

  init(_ typedIDs: Set<String>) { self.typedIDs = typedIDs.sorted().map(TypedID.init) }

  /// The message IDs for a `QueueBrowser.Filter`, which are none without `--id`.
  var messageIDs: Set<String> { Set(typedIDs.map(messageID)) }

  private func messageID(for typedID: TypedID) -> String { resolvedIDs[typedID] ?? typedID.text }

  /// Scans the sources if any ID may be an abbreviation, and leaves their tasks where they are.
  ///
  /// - Throws: A usage failure if an abbreviation is not unique.
  func resolveAbbreviations(in sources: [QueueBrowser.Options], on connection: Connection, console: Console)
    throws
  {
    let abbreviations = typedIDs.filter(\.mayBeAbbreviation)
    guard !abbreviations.isEmpty else { return }
    // Indexing by the first characters keeps the scan fast when a script passes thousands of IDs.
    let beginnings = Set(abbreviations.map { $0.text.prefix(TypedID.minAbbreviationLength) })
    var similarIDs: [Substring: [String]] = [:]
    for var source in sources {
      source.maxVisitCount = .max
      let summary = try QueueBrowser.browse(source, on: connection) { task in
        guard let id = task.message.properties.messageID else { return }
        let beginning = id.prefix(TypedID.minAbbreviationLength)
        if beginnings.contains(beginning) { similarIDs[beginning, default: []].append(id) }
      }
      ReplacementReport.report(summary, queue: source.source, to: console)
    }
    for abbreviation in abbreviations {
      let beginning = abbreviation.text.prefix(TypedID.minAbbreviationLength)
      resolvedIDs[abbreviation] = try abbreviation.resolve(among: similarIDs[beginning] ?? [])
    }
  }

  /// Records a task that a move has visited.
  func record(_ task: Delivery, filter: QueueBrowser.Filter) {
    guard let id = task.message.properties.messageID, filter.messageIDs.contains(id) else { return }
    if filter.includes(task.message) { foundIDs.insert(id) }
  }

  /// Names the IDs that have selected no task in `sources`; call this only if all tasks were visited.
  ///
  /// `--quiet` does not hide the warning, because the exit code is 0 although a task was not moved.
  func warnAboutUnmatchedIDs(in sources: String, filter: QueueBrowser.Filter, console: Console) {
    let unmatchedIDs = typedIDs.filter { !foundIDs.contains(messageID(for: $0)) }
    guard !unmatchedIDs.isEmpty else { return }
    var conditions: [String] = []
    if !filter.requiredHeaders.isEmpty { conditions.append("these headers") }
    if !filter.requiredTexts.isEmpty { conditions.append("this text") }
    let subject: String =
      conditions.isEmpty ? "no task" : "no task with \(conditions.joined(separator: " and "))"
    let noun = unmatchedIDs.count == 1 ? "id" : "ids"
    let advice =
      unmatchedIDs.contains(where: \.isTooShort) ? " (give at least eight characters of a random id)" : ""
    let names = Quoted.names(unmatchedIDs.map(\.text), limit: .max)
    console.alwaysWarn("\(subject) in \(sources) has the \(noun) \(names)\(advice)")
  }
}

extension TypedID {
  /// Returns the one of `ids` that the user means, or nil if none matches.
  ///
  /// - Throws: A usage failure if several IDs begin with the text.
  func resolve(among ids: [String]) throws(Failure) -> String? {
    let candidates = candidates(among: ids)
    guard candidates.count < 2 else {
      throw Failure(
        .usage,
        message: "\(candidates.count) tasks have ids that begin with '\(Quoted.escaped(text))': "
          + candidates.map(Quoted.escaped).joined(separator: ", "))
    }
    return candidates.first
  }
}
