internal import AMQP
internal import SystemSupport

/// A task's properties as environment variables.
///
/// No message can make the command fail to start: names consist of letters, digits and underscores, values contain no
/// NUL, and long values are omitted, since exec(2) refuses a string of 128 KiB, and everything beyond its total
/// limit.
package struct TaskEnvironment {
  private static let headerPrefix = "WORKQ_HEADER_"
  /// A header longer than this, in bytes, is omitted.
  static let maxHeaderSize = 16_384
  /// All headers of a task together get at most this many bytes.
  static let maxTotalHeaderSize = 131_072

  /// The variables of one run, each ended by a NUL.
  private(set) var bytes: [UInt8] = []

  /// The names that a run sets, except those of headers; an outer worker's are removed.
  static let taskVariableNames =
    ["WORKQ_QUEUE", "WORKQ_ATTEMPT", "WORKQ_REDELIVERED", "WORKQ_EXCHANGE", "WORKQ_ROUTING_KEY"]
    + propertyVariables.map(\.name) + [TraceContext.parentVariable, TraceContext.stateVariable]

  private static let propertyVariables: [(name: String, property: Message.Properties.Property)] =
    [
      .messageID, .priority, .contentType, .contentEncoding, .correlationID, .replyTo, .timestamp, .type,
      .appID,
    ]
    .map { ("WORKQ_\($0.fieldName.uppercased())", $0) }

  /// The names that belong to a process instead of a task.
  static let processVariableNames = ["WORKQ_RESULT_FD", "WORKQ_BATCH", brokerVariableName]
  /// The worker's broker, whose URL the command does not get.
  package static let brokerVariableName = "WORKQ_BROKER"

  /// The variables that all runs share: ours, without those of an outer worker, and systemd's for this one.
  static func inheritedVariables(from environment: [[UInt8]]) -> [[UInt8]] {
    let removed = taskVariableNames + processVariableNames + ["NOTIFY_SOCKET"]
    return environment.filter { entry in
      let name = String(decoding: entry.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)
      return !removed.contains(name) && !name.hasPrefix(headerPrefix) && !name.hasPrefix("WATCHDOG_")
    }
  }

  init(_ task: some CommandTask) {
    let (properties, origin) = (task.message.properties, task.origin)
    bytes.reserveCapacity(512)
    addVariable("WORKQ_QUEUE", value: task.queueName.utf8)
    addVariable("WORKQ_ATTEMPT", value: String(task.attempt).utf8)
    addVariable("WORKQ_REDELIVERED", value: (task.wasDelivered ? "1" : "0").utf8)
    addVariable("WORKQ_EXCHANGE", value: origin.exchange.octets)
    addVariable("WORKQ_ROUTING_KEY", value: origin.routingKey.octets)
    for (name, property) in Self.propertyVariables {
      if let value = properties[property]?.scalarText { addVariable(name, value: value.octets) }
    }
    guard let headers = properties.headers else { return }
    let start = bytes.count
    if let trace = TraceContext(headers) {
      addVariable(TraceContext.parentVariable, value: trace.parent.utf8)
      if let state = trace.state, state.utf8.count <= Self.maxHeaderSize {
        addVariable(TraceContext.stateVariable, value: state.utf8)
      }
    }
    addHeaders(headers, byteBudget: Self.maxTotalHeaderSize - (bytes.count - start))
  }

  /// Adds a variable, unless its value has a NUL.
  private mutating func addVariable(_ name: String, value: some Sequence<UInt8>) {
    let start = bytes.count
    bytes += name.utf8
    bytes.append(UInt8(ascii: "="))
    bytes += value
    guard !bytes[start...].contains(0) else { return bytes.removeSubrange(start...) }
    bytes.append(0)
  }

  /// Adds the headers that can be represented; if two names become the same, only the first.
  private mutating func addHeaders(_ headers: FieldTable, byteBudget room: Int) {
    var (seen, room) = (Set<String>(), room)
    for entry in headers.entries {
      let name = Self.variableName(forHeader: entry.name)
      guard !name.isEmpty, !seen.contains(name), let value = Self.bytes(of: entry.value),
        value.count <= Self.maxHeaderSize, !value.contains(0)
      else { continue }
      // exec(2) counts a pointer for each string, too.
      let size = Self.headerPrefix.utf8.count + name.utf8.count + value.count + 2 + MemoryLayout<Int>.size
      guard size <= room else { continue }
      room -= size
      seen.insert(name)
      bytes += Self.headerPrefix.utf8
      addVariable(name, value: value)
    }
  }

  /// A name that every shell accepts: upper case, and "_" for what is neither a letter nor a digit.
  static func variableName(forHeader name: String) -> String {
    String(
      decoding: name.utf8.map { byte in
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"): byte - 0x20
        case UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "0")...UInt8(ascii: "9"): byte
        default: UInt8(ascii: "_")
        }
      }, as: UTF8.self)
  }

  /// A header's value as text; nil for tables and arrays.
  static func bytes(of value: FieldValue) -> [UInt8]? {
    switch value {
    case .decimal(let scale, let it): Array("\(it)e-\(scale)".utf8)
    case .octets(let it), .bytes(let it): it
    case .void: []
    default: value.scalarText.map { Array($0.utf8) }
    }
  }
}
