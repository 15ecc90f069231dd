import Testing

/// Expects a call that may throw to return a value.
///
/// Unlike `#expect(try …)`, this shows the actual value when the expectation fails.
public func expect<Value: Equatable>(
  _ value: @autoclosure () throws -> Value, equals expected: Value,
  _ comment: @autoclosure () -> Comment? = nil,
  sourceLocation: SourceLocation = #_sourceLocation
) rethrows {
  let actual = try value()
  #expect(actual == expected, comment(), sourceLocation: sourceLocation)
}
