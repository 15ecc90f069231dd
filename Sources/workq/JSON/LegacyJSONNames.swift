internal import WorkQueue

/// The names that workq 1.0 gave to the keys and events of its JSON output.
///
/// Scripts still read these names, so they are printed beside the current names. A legacy key is added to the same
/// object, and an event is printed a second time under its legacy name. workq-json(7) lists them all.
enum LegacyJSONNames {
  /// The subcommands whose objects had other keys, which for `peek` only concerns the object under `delivery`.
  enum Source: String {
    case publish
    case status
    case peek
    case work
  }

  /// A key of workq 1.0, and the current key from which its value is derived.
  struct Key {
    let source: Source
    let legacyName: String
    let currentKey: JSONKey
    /// Converts the current value into the legacy value, or returns nil if workq 1.0 omitted the key for that value.
    var legacyValue: @Sendable (JSONValue) -> JSONValue? = { $0 }
  }

  /// An event that had another name in workq 1.0.
  struct Event {
    let legacyName: String
    let currentName: String
    /// Returns whether workq 1.0 used the legacy name for this particular occurrence of the event.
    var matches: @Sendable (JSONObject) -> Bool = { _ in true }
  }

  static let keys: [Key] = [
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

  /// The events of a worker that had other names in workq 1.0.
  static let workerEvents: [Event] = [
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
    // workq 1.0 used "received" only for simulated work, whose event includes the body.
    Event(legacyName: "received", currentName: "started") { $0[.body] != nil || $0[.bodyBase64] != nil },
    Event(legacyName: "waiting", currentName: "consuming"),
  ]

  /// Returns a worker's event, followed by a copy under its legacy name if it has such a name.
  static func currentAndLegacyEvents(for object: JSONObject) -> [JSONObject] {
    var objects = [object]
    let legacyEvent = workerEvents.first {
      object[.event]?.json == .text($0.currentName) && $0.matches(object)
    }
    if let legacyEvent {
      var copy = object
      copy[.event] = legacyEvent.legacyName
      objects.append(copy)
    }
    return objects.map { $0.addingLegacyKeys(of: .work) }
  }
}
