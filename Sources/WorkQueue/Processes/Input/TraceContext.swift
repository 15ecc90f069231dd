package import AMQP

/// The trace that a task belongs to, as in the W3C recommendation "Trace Context", level 1.
///
/// A task carries the context in the headers `traceparent` and `tracestate`, and a process in the environment variables
/// `TRACEPARENT` and `TRACESTATE`. A malformed `traceparent` means no context. `tracestate` is not validated.
package struct TraceContext: Equatable, Sendable {
  package static let parentHeader: String = "traceparent"
  package static let stateHeader: String = "tracestate"
  package static let parentVariable: String = "TRACEPARENT"
  package static let stateVariable: String = "TRACESTATE"

  package let parent: String
  package let state: String?

  /// Creates a context; fails if `parent` is missing or malformed.
  package init?(parent: String?, state: String?) {
    guard let parent, Self.isValidTraceparent(parent) else { return nil }
    self.parent = parent
    self.state = state
  }

  /// Reads the context from a task's headers.
  package init?(_ headers: FieldTable?) {
    self.init(parent: headers?[Self.parentHeader]?.text, state: headers?[Self.stateHeader]?.text)
  }

  /// Adds the context to a task's headers, unless they have a `traceparent`; an existing `tracestate` is kept.
  package func add(to headers: inout FieldTable?) {
    var table = headers ?? FieldTable()
    guard table[Self.parentHeader] == nil else { return }
    table[Self.parentHeader] = .text(parent)
    if let state, table[Self.stateHeader] == nil { table[Self.stateHeader] = .text(state) }
    headers = table
  }

  // MARK: Format

  /// The numbers of hexadecimal digits in the version, the trace id, the parent id and the flags.
  private static let fieldLengths: [Int] = [2, 32, 16, 2]

  /// Returns whether a text consists of the four fields of a `traceparent`, in lower case and separated by dashes.
  private static func isValidTraceparent(_ text: String) -> Bool {
    let fields = text.split(separator: "-", maxSplits: fieldLengths.count, omittingEmptySubsequences: false)
    let knownFields = fields.prefix(fieldLengths.count)
    let hexDigits = "0123456789abcdef".utf8
    let isHex = knownFields.allSatisfy { $0.utf8.allSatisfy { hexDigits.contains($0) } }
    guard isHex, knownFields.map(\.utf8.count) == fieldLengths else { return false }

    // The recommendation forbids the version "ff", and ids that consist of zeros.
    let version = fields[0]
    let ids = fields[1...2]
    guard version != "ff", ids.allSatisfy({ $0.contains { $0 != "0" } }) else { return false }
    if version == "00" { return fields.count == fieldLengths.count }
    // A later version may have more fields, which must be printable ASCII to be safe in an environment variable.
    return text.utf8.allSatisfy { (UInt8(ascii: "!")...UInt8(ascii: "~")).contains($0) }
  }
}
