/// The names of control queues and completion queues, which belong to one process.
///
/// A name is `QUEUE.worker.` and eight hexadecimal digits, which the documented permissions of workers allow. The first
/// digit is never 0, which begins the names of `PauseMarkerQueue` and `LegacyRegistryQueue`.
enum RandomQueueName {
  private static let separator: String = ".worker."
  private static let numbers: ClosedRange<UInt32> = 0x1000_0000...0xffff_ffff
  private static let digitCount: Int = 8

  static func make(for workQueue: String) -> String {
    workQueue + separator + String(UInt32.random(in: numbers), radix: 16)
  }

  /// Returns whether `make(for:)` can return this name, which has the same form since workq 2.0.
  static func matches(_ name: String) -> Bool {
    let digits = name.utf8.suffix(digitCount)
    let beginning = name.utf8.dropLast(digitCount)
    guard beginning.count > separator.utf8.count,
      beginning.suffix(separator.utf8.count).elementsEqual(separator.utf8)
    else { return false }
    return digits.first != UInt8(ascii: "0") && digits.allSatisfy("0123456789abcdef".utf8.contains)
  }
}
