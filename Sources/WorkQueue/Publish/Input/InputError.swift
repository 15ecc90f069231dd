/// The reason why a file or stdin cannot be read to its end.
package struct InputError: Error, Equatable, Sendable {
  package enum Kind: Sendable { case unreadable, resourceShortage, malformed, tooLarge }

  package let kind: Kind
  /// The operation that has failed, as a phrase such as "read stdin".
  let operation: String
  let detail: String

  package var fullDescription: String { "cannot \(operation): \(detail)" }
}
