internal import AMQP
internal import WorkQueue

/// The tasks that the `--id` options of a subcommand select.
///
/// An abbreviated UUID is looked up before any task moves, because only a scan of all sources shows that it is unique.
final class IDSelection {
  private let typedIDs: [TypedID]
  private let typedTexts: Set<String>
  /// The IDs that may be abbreviations, by their first characters.
  private var abbreviations: [Substring: [TypedID]] = [:]
  /// The whole message ID for each abbreviation that `resolveAmongCollectedIDs()` has found.
  private var resolvedIDs: [TypedID: String] = [:]
  /// The selected IDs that a move has found in a source.
  private var foundIDs: Set<String> = []
  /// The IDs in the sources that begin like an abbreviation, by that beginning.
  ///
  /// This index keeps a scan fast when a script passes thousands of IDs.
  private var similarIDs: [Substring: [String]] = [:]

  init(_ typedIDs: Set<String>) {
    self.typedIDs = typedIDs.sorted().map(TypedID.init)
    typedTexts = typedIDs
    for id in self.typedIDs where id.mayBeAbbreviation {
      let beginning = id.text.prefix(TypedID.minAbbreviationLength)
      similarIDs[beginning] = []
      abbreviations[beginning, default: []].append(id)
    }
  }

  /// The message IDs for a `TaskFilter`, which are none without `--id`.
  var messageIDs: Set<String> { Set(typedIDs.map(messageID)) }

  private func messageID(for typedID: TypedID) -> String { resolvedIDs[typedID] ?? typedID.text }

  /// Returns whether the user may mean a task with this ID, which is true of every task without `--id`.
  func includes(_ id: String?) -> Bool {
    guard !typedIDs.isEmpty else { return true }
    guard let id else { return false }
    let candidates = abbreviations[id.prefix(TypedID.minAbbreviationLength)] ?? []
    return typedTexts.contains(id) || candidates.contains { $0.matches(id) && (resolvedIDs[$0] ?? id) == id }
  }

  /// Whether any ID may be an abbreviation, which only a scan of all sources can resolve.
  var hasAbbreviations: Bool { !similarIDs.isEmpty }

  /// Remembers the ID of a task if an abbreviation may stand for it.
  func collectID(of task: Delivery) {
    guard let id = task.message.properties.messageID else { return }
    similarIDs[id.prefix(TypedID.minAbbreviationLength)]?.append(id)
  }

  /// Resolves the abbreviations, after `collectID(of:)` was called for all tasks of all sources.
  ///
  /// - Throws: A usage failure if an abbreviation is not unique.
  func resolveAmongCollectedIDs() throws(Failure) {
    for abbreviation in typedIDs where abbreviation.mayBeAbbreviation {
      let beginning = abbreviation.text.prefix(TypedID.minAbbreviationLength)
      resolvedIDs[abbreviation] = try abbreviation.resolve(among: similarIDs[beginning] ?? [])
    }
  }

  /// Records a task that a move has visited.
  func record(_ task: Delivery, filter: TaskFilter) {
    guard let id = task.message.properties.messageID, filter.messageIDs.contains(id) else { return }
    if filter.includes(task.message) { foundIDs.insert(id) }
  }

  /// Records a task that a search has shown without resolving the abbreviations.
  func recordShownTask(id: String?) {
    guard let id, !typedIDs.isEmpty else { return }
    let candidates = abbreviations[id.prefix(TypedID.minAbbreviationLength)] ?? []
    foundIDs.formUnion([id] + candidates.filter { $0.matches(id) }.map(\.text))
  }

  /// Whether `--id` was given, and each ID has selected a task.
  var hasFoundAllIDs: Bool { !typedIDs.isEmpty && unmatchedIDs.isEmpty }

  private var unmatchedIDs: [TypedID] { typedIDs.filter { !foundIDs.contains(messageID(for: $0)) } }

  /// Returns the remedies in parentheses for the end of a message, and before them one for an ID that is too short.
  func advice(with remedies: [String]) -> String {
    let isTooShort = unmatchedIDs.contains(where: \.isTooShort)
    let all = (isTooShort ? ["give at least eight characters of a random id"] : []) + remedies
    return all.isEmpty ? "" : " (\(all.joined(separator: "; ")))"
  }

  /// Names the IDs that have selected no task in `sources`; call this only if all tasks were visited.
  ///
  /// `--quiet` does not hide the warning, because the exit code is 0 although a task was not moved.
  func warnAboutUnmatchedIDs(
    in sources: String, filter: TaskFilter, remedies: [String] = [], console: Console
  ) {
    guard !unmatchedIDs.isEmpty else { return }
    var conditions: [String] = []
    if !filter.requiredHeaders.isEmpty { conditions.append("these headers") }
    if !filter.requiredTexts.isEmpty { conditions.append("this text") }
    let subject: String =
      conditions.isEmpty ? "no task" : "no task with \(conditions.joined(separator: " and "))"
    let noun = unmatchedIDs.count == 1 ? "id" : "ids"
    let names = Quoted.names(unmatchedIDs.map(\.text), limit: .max)
    console.alwaysWarn("\(subject) in \(sources) has the \(noun) \(names)\(advice(with: remedies))")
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
