internal import AMQP
internal import SystemSupport

/// The properties and headers of a task as environment variables.
///
/// No message can make the command fail to start. Names consist of letters, digits and underscores, and values contain
/// no NUL. Long headers are omitted, because exec(2) refuses a string of 128 KiB, and also limits the total size.
package struct TaskEnvironment {
  /// A header whose value has more bytes than this is omitted.
  static let maxHeaderSize: Int = 16_384
  /// The limit for the variables of all headers of a task together, in bytes.
  static let maxTotalHeaderSize: Int = 131_072
  private static let initialCapacity: Int = 512
  private static let headerPrefix: String = "WORKQ_HEADER_"

  /// The names of the variables that describe a task, except for the variables of its headers.
  static let taskVariableNames: [String] =
    ["WORKQ_QUEUE", "WORKQ_ATTEMPT", "WORKQ_REDELIVERED", "WORKQ_EXCHANGE", "WORKQ_ROUTING_KEY"]
    + propertyVariables.map(\.name) + [TraceContext.parentVariable, TraceContext.stateVariable]
  /// The names of the variables that describe a process rather than a task.
  static let processVariableNames: [String] = [
    "WORKQ_RESULT_FD", "WORKQ_BATCH", slotVariableName, startIDVariableName, brokerVariableName,
  ]
  /// The names of the variables that are set to `cat` for a command at a pseudo-terminal.
  static let pagerVariableNames: [String] = ["PAGER", "GIT_PAGER"]
  private static let slotVariableName: String = "WORKQ_SLOT"
  /// What precedes the number of a slot in an environment.
  static let slotPrefix: [UInt8] = Array("\(slotVariableName)=".utf8)
  private static let startIDVariableName: String = "WORKQ_START_ID"
  /// What precedes `ChildProcess.startID` in an environment.
  static let startIDPrefix: [UInt8] = Array("\(startIDVariableName)=".utf8)
  /// The variable that names the worker's broker if the command does not get the broker's URL.
  package static let brokerVariableName: String = "WORKQ_BROKER"

  private static let propertyVariables: [(name: String, property: Message.Properties.Property)] =
    [
      .messageID, .priority, .contentType, .contentEncoding, .correlationID, .replyTo, .timestamp, .type,
      .appID,
    ]
    .map { (name: "WORKQ_\($0.fieldName.uppercased())", property: $0) }

  /// The variables as `NAME=VALUE`, each terminated by a NUL.
  private(set) var bytes: [UInt8] = []

  /// Returns the part of the worker's environment that commands inherit.
  ///
  /// This leaves out the variables that another worker has set if this worker runs as its command, and the variables
  /// for systemd's notifications and watchdog, which are meant for this worker alone. NODE_CHANNEL_FD, which a supervisor
  /// such as PM2 sets, would make a command in Node.js send its messages to the result channel.
  static func inheritedVariables(from environment: [[UInt8]]) -> [[UInt8]] {
    let removedNames = taskVariableNames + processVariableNames + ["NOTIFY_SOCKET", "NODE_CHANNEL_FD"]
    return environment.filter { entry in
      let name = String(decoding: entry.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)
      return !removedNames.contains(name) && !name.hasPrefix(headerPrefix) && !name.hasPrefix("WATCHDOG_")
    }
  }

  init(_ task: some CommandTask) {
    let properties = task.message.properties
    let origin = task.origin
    bytes.reserveCapacity(Self.initialCapacity)
    addVariable("WORKQ_QUEUE", value: task.queueName.utf8)
    addVariable("WORKQ_ATTEMPT", value: String(task.attempt).utf8)
    addVariable("WORKQ_REDELIVERED", value: (task.wasDelivered ? "1" : "0").utf8)
    addVariable("WORKQ_EXCHANGE", value: origin.exchange.octets)
    addVariable("WORKQ_ROUTING_KEY", value: origin.routingKey.octets)
    for variable in Self.propertyVariables {
      if let value = properties[variable.property]?.scalarText {
        addVariable(variable.name, value: value.octets)
      }
    }
    guard let headers = properties.headers else { return }
    let traceStart = bytes.count
    if let trace = TraceContext(headers) {
      addVariable(TraceContext.parentVariable, value: trace.parent.utf8)
      if let state = trace.state, state.utf8.count <= Self.maxHeaderSize {
        addVariable(TraceContext.stateVariable, value: state.utf8)
      }
    }
    let traceSize = bytes.count - traceStart
    addHeaders(headers, byteBudget: Self.maxTotalHeaderSize - traceSize)
  }

  /// Adds a variable, unless its value contains a NUL.
  private mutating func addVariable(_ name: String, value: some Sequence<UInt8>) {
    let start = bytes.count
    bytes += name.utf8
    bytes.append(UInt8(ascii: "="))
    bytes += value
    if bytes[start...].contains(0) {
      bytes.removeSubrange(start...)
    } else {
      bytes.append(0)
    }
  }

  /// Adds the headers that can be represented and fit in the budget; of headers with one variable name, the first wins.
  private mutating func addHeaders(_ headers: FieldTable, byteBudget: Int) {
    // For each variable, exec(2) also counts the "=", the NUL and a pointer.
    let overhead = 2 + MemoryLayout<Int>.size
    var addedNames: Set<String> = []
    var remainingBudget = byteBudget
    for entry in headers.entries {
      let name = Self.variableName(forHeader: entry.name)
      guard !name.isEmpty, !addedNames.contains(name) else { continue }
      guard let value = Self.bytes(of: entry.value) else { continue }
      guard value.count <= Self.maxHeaderSize, !value.contains(0) else { continue }
      let size = Self.headerPrefix.utf8.count + name.utf8.count + value.count + overhead
      guard size <= remainingBudget else { continue }
      remainingBudget -= size
      addedNames.insert(name)
      bytes += Self.headerPrefix.utf8
      addVariable(name, value: value)
    }
  }

  /// Returns a header's name in a form that every shell accepts, without the prefix `WORKQ_HEADER_`.
  ///
  /// ASCII letters become upper case, and each byte that is neither such a letter nor a digit becomes "_".
  static func variableName(forHeader name: String) -> String {
    String(
      decoding: name.utf8.map { byte in
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"): byte - UInt8(ascii: "a") + UInt8(ascii: "A")
        case UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "0")...UInt8(ascii: "9"): byte
        default: UInt8(ascii: "_")
        }
      }, as: UTF8.self)
  }

  /// Returns a header's value as the value of a variable; nil for tables and arrays.
  static func bytes(of value: FieldValue) -> [UInt8]? {
    switch value {
    case .decimal(let scale, let significand): Array("\(significand)e-\(scale)".utf8)
    case .octets(let bytes), .bytes(let bytes): bytes
    case .void: []
    default: value.scalarText.map { Array($0.utf8) }
    }
  }
}
