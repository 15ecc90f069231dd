package import AMQP

/// The trace that a task belongs to, as in the W3C recommendation "Trace Context", level 1.
///
/// A task carries it in the headers `traceparent` and `tracestate`, a process in the environment variables
/// `TRACEPARENT` and `TRACESTATE`. A malformed `traceparent` means no context; `tracestate` is passed on as it is.
package struct TraceContext: Equatable, Sendable {
  package static let parentHeader = "traceparent"
  package static let stateHeader = "tracestate"
  package static let parentVariable = "TRACEPARENT"
  package static let stateVariable = "TRACESTATE"

  package let parent: String
  package let state: String?

  /// - Returns: nil when there is no `parent`, or it is malformed.
  package init?(parent: String?, state: String?) {
    guard let parent, Self.isValidTraceparent(parent) else { return nil }
    (self.parent, self.state) = (parent, state)
  }

  /// The context that a task carries.
  package init?(_ headers: FieldTable?) {
    self.init(parent: headers?[Self.parentHeader]?.text, state: headers?[Self.stateHeader]?.text)
  }

  /// Adds the context to a task that has none.
  package func add(to headers: inout FieldTable?) {
    var table = headers ?? FieldTable()
    guard table[Self.parentHeader] == nil else { return }
    table[Self.parentHeader] = .text(parent)
    if let state, table[Self.stateHeader] == nil { table[Self.stateHeader] = .text(state) }
    headers = table
  }

  // MARK: Format

  /// Hexadecimal digits, separated by dashes: 2 of version, 32 of trace id, 16 of parent id, 2 of flags.
  private static func isValidTraceparent(_ text: String) -> Bool {
    let fields = text.split(separator: "-", maxSplits: 4, omittingEmptySubsequences: false)
    let digits = "0123456789abcdef".utf8
    let isHex = fields.prefix(4).allSatisfy { $0.utf8.allSatisfy { digits.contains($0) } }
    guard isHex, fields.prefix(4).map(\.utf8.count) == [2, 32, 16, 2], fields[0] != "ff",
      fields[1...2].allSatisfy({ $0.contains { $0 != "0" } })
    else { return false }
    // A later version may have more fields; they must be valid in an environment variable.
    return fields[0] == "00" ? fields.count == 4 : text.utf8.allSatisfy { (0x21...0x7E).contains($0) }
  }
}
