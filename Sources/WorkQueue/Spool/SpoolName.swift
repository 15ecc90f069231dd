package import AMQP

/// The names in a spool's directory: "01700000000000000000.tasks2", and names derived from it.
///
/// The number is the time of adding in nanoseconds, with leading zeros, so that names sort by age. 1.0's segments end
/// with ".tasks". 1.0 ignores other endings except for their numbers, and removes abandoned drafts. Names of an earlier
/// version have a mark of the tasks' destination, too: "01700000000000000000.tasks-1f0a9b3c.tasks2".
enum SpoolName {
  /// The file whose lock is the spool's.
  static let lock: String = "lock"

  private static let digitCount: Int = 20
  private static let segmentSuffix: String = ".tasks2"
  private static let legacySegmentSuffix: String = ".tasks"
  private static let draftSuffix: String = ".tmp"
  private static let quarantineSuffix: String = ".corrupt"

  static func segment(_ number: UInt64) -> String {
    let digits = String(number)
    return String(repeating: "0", count: digitCount - digits.count) + digits + segmentSuffix
  }

  /// Returns the name for the remaining tasks of a segment, which is its own name unless workq 1.0 wrote it.
  static func replacement(of segment: String) -> String {
    segment.hasSuffix(segmentSuffix) ? segment : segment + segmentSuffix
  }

  /// Returns the segment of workq 1.0 whose remaining tasks have this name, or nil for any other name.
  static func legacySegment(replacedBy name: String) -> String? {
    name.hasSuffix(legacySegmentSuffix + segmentSuffix) && isSegment(name)
      ? String(name.dropLast(segmentSuffix.count)) : nil
  }

  /// The draft of a new segment, which also reserves its number.
  static func draft(of segment: String) -> String { segment + draftSuffix }

  /// The draft of the rest of a segment.
  static func remainderDraft(of segment: String) -> String { segment + ".rest" + draftSuffix }

  /// The name of a segment that was set aside.
  static func quarantined(_ segment: String) -> String { segment + quarantineSuffix }

  static func isQuarantined(_ name: String) -> Bool {
    number(of: name) != nil && name.hasSuffix(quarantineSuffix)
  }

  static func isSegment(_ name: String) -> Bool {
    guard number(of: name) != nil else { return false }
    let rest = Substring(name.utf8.dropFirst(digitCount))
    let isMarked =
      rest.utf8.count == 22 && rest.hasPrefix(legacySegmentSuffix + "-") && rest.hasSuffix(segmentSuffix)
    return rest == segmentSuffix || rest == legacySegmentSuffix || rest == legacySegmentSuffix + segmentSuffix
      || isMarked
  }

  static func isDraft(_ name: String) -> Bool {
    name.hasSuffix(draftSuffix) && number(of: name) != nil
  }

  /// Returns the number in a segment's name or in a name derived from it, or nil for any other name.
  static func number(of name: String) -> UInt64? {
    let digits = name.utf8.prefix(digitCount)
    guard name.utf8.dropFirst(digitCount).starts(with: legacySegmentSuffix.utf8),
      digits.allSatisfy({ (0x30...0x39).contains($0) })
    else { return nil }
    return UInt64(Substring(digits))
  }
}

extension Spool {
  /// The directory's name for a broker: "host_port_vhost", with all characters but letters, digits, "." and "-"
  /// percent-encoded, so that no two brokers share a directory.
  package static func directoryName(for address: Address) -> String {
    let name = "\(percentEncoded(address.host.lowercased()))_\(address.port)_\(percentEncoded(address.vhost))"
    // File systems take 255 bytes at most.
    guard name.count > 255 else { return name }
    let starts = stride(from: 0, to: name.count, by: 200)
    return starts.map { name.dropFirst($0).prefix(200) }.joined(separator: "/+")
  }

  private static func percentEncoded(_ text: String) -> String {
    text.utf8.map { byte in
      switch Unicode.Scalar(byte) {
      case "a"..."z", "A"..."Z", "0"..."9", ".", "-": String(Unicode.Scalar(byte))
      default: "%" + (byte < 16 ? "0" : "") + String(byte, radix: 16)
      }
    }.joined()
  }
}
