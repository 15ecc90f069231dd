package import AMQP
internal import Glibc
package import SystemSupport

/// The names of the files in a spool's directory, such as "01700000000000000000.tasks2" for a segment.
///
/// The number is the time of adding in nanoseconds, with leading zeros, so that names sort by age. The segments of
/// format 1 (workq 1.0) end with ".tasks". A segment of format 2 may also have a tag for the tasks' destination in its
/// name, as in "01700000000000000000.tasks-1f0a9b3c.tasks2", which is read, but never written.
enum SpoolName {
  /// The name of the file that a process locks with flock(2) to lock the spool.
  static let lock: String = "lock"

  private static let digitCount: Int = 20
  private static let segmentSuffix: String = ".tasks2"
  private static let legacySegmentSuffix: String = ".tasks"
  private static let draftSuffix: String = ".tmp"
  private static let quarantineSuffix: String = ".corrupt"
  /// The length of a suffix with a destination tag, such as ".tasks-1f0a9b3c.tasks2".
  private static let taggedSuffixLength: Int = 22

  static func segment(_ number: UInt64) -> String {
    String(number).zeroPadded(to: digitCount) + segmentSuffix
  }

  /// Returns the name for the remaining tasks of a segment, which is its own name unless workq 1.0 wrote it.
  static func replacement(of segment: String) -> String {
    segment.hasSuffix(segmentSuffix) ? segment : segment + segmentSuffix
  }

  /// Returns the segment of workq 1.0 whose remaining tasks have this name, or nil for any other name.
  static func legacySegment(replacedBy name: String) -> String? {
    guard name.hasSuffix(legacySegmentSuffix + segmentSuffix), isSegment(name) else { return nil }
    return String(name.dropLast(segmentSuffix.count))
  }

  /// Returns the name of a new segment's draft, which also reserves the segment's number.
  static func draft(of segment: String) -> String { segment + draftSuffix }

  /// Returns the name of the draft to which some tasks of an existing segment are written.
  static func remainderDraft(of segment: String) -> String { segment + ".rest" + draftSuffix }

  /// Returns the name that a segment gets when it is set aside.
  static func quarantined(_ segment: String) -> String { segment + quarantineSuffix }

  static func isQuarantined(_ name: String) -> Bool {
    number(of: name) != nil && name.hasSuffix(quarantineSuffix)
  }

  static func isSegment(_ name: String) -> Bool {
    guard number(of: name) != nil else { return false }
    let suffix = Substring(name.utf8.dropFirst(digitCount))
    if suffix == segmentSuffix || suffix == legacySegmentSuffix { return true }
    if suffix == legacySegmentSuffix + segmentSuffix { return true }
    return suffix.utf8.count == taggedSuffixLength && suffix.hasPrefix(legacySegmentSuffix + "-")
      && suffix.hasSuffix(segmentSuffix)
  }

  static func isDraft(_ name: String) -> Bool {
    name.hasSuffix(draftSuffix) && number(of: name) != nil
  }

  /// Returns the number in a segment's name or in a name derived from it, or nil for any other name.
  static func number(of name: String) -> UInt64? {
    let digits = name.utf8.prefix(digitCount)
    guard name.utf8.dropFirst(digitCount).starts(with: legacySegmentSuffix.utf8),
      digits.allSatisfy(\.isASCIIDigit)
    else { return nil }
    return UInt64(Substring(digits))
  }
}

extension Spool {
  /// The longest file name that file systems accept, in bytes.
  private static let maxFileNameLength: Int = 255
  /// The length of the pieces into which a longer directory name is cut.
  private static let nestedNameLength: Int = 200

  /// Returns the name of the spool directory for a broker, which has the form "host_port_vhost".
  ///
  /// All characters but letters, digits, "." and "-" are percent-encoded, so that no two brokers share a directory. A
  /// name that is too long for a file system becomes a path of nested directories.
  package static func directoryName(for address: Address) -> String {
    let name = "\(percentEncoded(address.host.lowercased()))_\(address.port)_\(percentEncoded(address.vhost))"
    guard name.count > maxFileNameLength else { return name }
    let starts = stride(from: 0, to: name.count, by: nestedNameLength)
    return starts.map { name.dropFirst($0).prefix(nestedNameLength) }.joined(separator: "/+")
  }

  /// Returns the broker that a result of `directoryName(for:)` stands for, as messages name it.
  package static func brokerLocation(forDirectoryName name: String) -> String {
    let parts = name.split(separator: "_")
    guard parts.count == 3 else { return name }
    return (try? Address(url: "amqp://\(parts[0]):\(parts[1])/\(parts[2])"))?.location ?? name
  }

  /// Returns the number of files with tasks in a directory, or nil if it is no readable spool; this creates nothing.
  package static func segmentCount(in directory: FilePath) -> Int? {
    guard unsafe access((directory + "/\(SpoolName.lock)").cString, F_OK) == 0,
      let names = try? Files.list(directory)
    else { return nil }
    let count = names.count(where: SpoolName.isSegment)
    // Other directories have a file with the lock's name, too, such as /var.
    return count > 0 || Set(names) == [".", "..", SpoolName.lock] ? count : nil
  }

  private static func percentEncoded(_ text: String) -> String {
    text.utf8.map { byte in
      switch Unicode.Scalar(byte) {
      case "a"..."z", "A"..."Z", "0"..."9", ".", "-": String(Unicode.Scalar(byte))
      default: "%" + String(byte, radix: 16).zeroPadded(to: 2)
      }
    }.joined()
  }
}
