import Foundation

/// Decides how many cases a test with generated input runs.
public enum Fuzz {
  /// Returns the usual number of cases, multiplied by WORKQ_FUZZ if that variable is set.
  public static func count(_ usual: Int) -> Int {
    usual * max(1, ProcessInfo.processInfo.environment["WORKQ_FUZZ"].flatMap { Int($0) } ?? 1)
  }

  /// Returns the case numbers, as a sequence that ends early once the test has recorded the maximum number of issues.
  public static func cases(_ usual: Int) -> some Sequence<Int> {
    (0..<count(usual)).lazy.prefix { _ in !IssueCount.isReached }
  }
}

extension SeededRandom {
  /// All byte values, stored because building this array in a debug build takes longer than running most parsers.
  public static let allBytes = Array(UInt8.min...UInt8.max)

  /// Returns malformed input for a parser: up to `limit` random `pieces`, in which some bytes may be damaged.
  public mutating func nonsense(_ pieces: [String], upTo limit: Int = 12) -> [UInt8] {
    var bytes: [UInt8] = []
    for _ in 0..<Int.random(in: 0...limit, using: &self) {
      bytes += (pieces.randomElement(using: &self) ?? "").utf8
    }
    return damaged(bytes, in: [0, 0, 1, 3].randomElement(using: &self) ?? 0)
  }

  /// Returns the bytes after `places` random edits, each of which changes, removes or inserts a byte, or truncates.
  ///
  /// New bytes are chosen from `others`.
  public mutating func damaged(
    _ bytes: [UInt8], in places: Int, by others: [UInt8] = allBytes
  ) -> [UInt8] {
    var bytes = bytes
    for _ in 0..<places where !bytes.isEmpty {
      let place = Int.random(in: bytes.indices, using: &self)
      let other = others.randomElement(using: &self) ?? 0
      switch Int.random(in: 0..<4, using: &self) {
      case 0: bytes[place] = other
      case 1: bytes.remove(at: place)
      case 2: bytes.insert(other, at: place)
      default: bytes.removeSubrange(place...)
      }
    }
    return bytes
  }
}
