/// A type with a JSON representation.
package protocol JSONRepresentable {
  var json: JSONValue { get }
}

extension JSONValue: JSONRepresentable {
  package var json: JSONValue { self }
}

extension String: JSONRepresentable {
  package var json: JSONValue { .text(self) }
}

extension Bool: JSONRepresentable {
  package var json: JSONValue { .boolean(self) }
}

extension Double: JSONRepresentable {
  package var json: JSONValue { .number(self) }
}

extension JSONRepresentable where Self: BinaryInteger {
  package var json: JSONValue {
    Int64(exactly: self).map(JSONValue.integer) ?? .unsigned(UInt64(clamping: self))
  }
}

extension Int: JSONRepresentable {}
extension Int32: JSONRepresentable {}
extension Int64: JSONRepresentable {}
extension UInt8: JSONRepresentable {}
extension UInt32: JSONRepresentable {}
extension UInt64: JSONRepresentable {}

extension Duration: JSONRepresentable {
  /// The duration in seconds, rounded to whole microseconds.
  package var json: JSONValue {
    let microsecondsPerSecond = 1_000_000.0
    return .number((self / .microseconds(1)).rounded() / microsecondsPerSecond)
  }
}
