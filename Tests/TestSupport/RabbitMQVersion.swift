/// The major and minor version of RabbitMQ, for tests whose expectations depend on the version.
public struct RabbitMQVersion: Comparable, Sendable, CustomStringConvertible {
  public let major: Int
  public let minor: Int

  public init(_ major: Int, _ minor: Int) {
    self.major = major
    self.minor = minor
  }

  /// Parses a version such as "4.3.6"; nil if it is malformed.
  init?(_ text: String) {
    let numbers = text.split(separator: ".").prefix(2).compactMap { Int($0) }
    guard numbers.count == 2 else { return nil }
    self.init(numbers[0], numbers[1])
  }

  /// Whether a quorum queue with default settings drops a task after 20 requeues of any kind.
  public var limitsNacks: Bool { (Self(4, 0)..<Self(4, 3)).contains(self) }

  public var description: String { "\(major).\(minor)" }

  public static func < (one: Self, other: Self) -> Bool {
    (one.major, one.minor) < (other.major, other.minor)
  }
}
