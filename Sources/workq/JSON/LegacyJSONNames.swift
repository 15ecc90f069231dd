internal import WorkQueue

/// The names that 1.0 gave to keys and events of JSON.
///
/// Scripts still read them, so they are printed beside today's: a key in the same object, an event a second time.
/// docs/upgrade.md lists them as old.
enum LegacyJSONNames {
  /// The subcommands whose objects had other names; `peek` only in `delivery`.
  enum Source: String {
    case publish
    case status
    case peek
    case work
  }

  struct Key {
    let source: Source
    let legacyName: String
    let currentKey: JSONKey
    /// The value in 1.0; nil if the object did not have the key.
    var legacyValue: @Sendable (JSONValue) -> JSONValue? = { $0 }
  }

  struct Event {
    let legacyName: String
    let currentName: String
    /// Whether 1.0 used the other name for this event.
    var matches: @Sendable (JSONObject) -> Bool = { _ in true }
  }

  static let keys = [
    Key(source: .publish, legacyName: "reason", currentKey: .error),
    Key(source: .publish, legacyName: "status", currentKey: .event),
    Key(source: .status, legacyName: "delay_ms", currentKey: .delaySeconds) { value in
      if case .number(let seconds) = value { .integer(Int64((seconds * 1000).rounded())) } else { nil }
    },
    Key(source: .peek, legacyName: "attempts", currentKey: .attempt),
    Key(source: .peek, legacyName: "reason", currentKey: .error),
    Key(source: .work, legacyName: "handed_back", currentKey: .released),
    Key(source: .work, legacyName: "in_vain", currentKey: .event) {
      $0 == .text("stale") ? .boolean(true) : nil
    },
    Key(source: .work, legacyName: "settlement", currentKey: .action) {
      $0 == .text("release") ? .text("hand_back") : $0
    },
    Key(source: .work, legacyName: "tasks_in_vain", currentKey: .stale),
  ]

  /// Those of a worker.
  static let workerEvents = [
    Event(legacyName: "abandoned", currentName: "killed"),
    Event(legacyName: "copied_in_vain", currentName: "duplicated"),
    Event(legacyName: "copies_blocked", currentName: "publishing_blocked"),
    Event(legacyName: "copies_unblocked", currentName: "publishing_unblocked"),
    Event(legacyName: "copies_wait", currentName: "publishing_failed"),
    Event(legacyName: "done_in_vain", currentName: "stale") { object in
      object[.error] == nil && object[.signal] == nil
        && [nil, .integer(0)].contains(object[.exitStatus]?.json)
    },
    Event(legacyName: "grace_is_over", currentName: "grace_over"),
    Event(legacyName: "lost", currentName: "disconnected"),
    // Only faked work was "received".
    Event(legacyName: "received", currentName: "started") { $0[.body] != nil || $0[.bodyBase64] != nil },
    Event(legacyName: "waiting", currentName: "consuming"),
  ]

  /// A worker's event, and the same under its name in 1.0 if it had another.
  static func currentAndLegacyEvents(for object: JSONObject) -> [JSONObject] {
    var objects = [object]
    if let former = workerEvents.first(where: {
      object[.event]?.json == .text($0.currentName) && $0.matches(object)
    }) {
      objects.append(object)
      objects[1][.event] = former.legacyName
    }
    return objects.map { $0.addingLegacyKeys(of: .work) }
  }
}
