/// A set of file descriptors.
///
/// Descriptors are small numbers, so each has a bit. The event loop fills and queries such a set in every turn, and the
/// hashing of a `Set` would be slow.
struct DescriptorSet {
  private var words: [UInt64] = []

  /// Returns whether the set contains a descriptor, which is false for a negative number.
  func contains(_ descriptor: Int32) -> Bool {
    guard descriptor >= 0 else { return false }
    let (index, mask) = Self.position(of: descriptor)
    return index < words.count && words[index] & mask != 0
  }

  mutating func insert(_ descriptor: Int32) {
    assert(descriptor >= 0, "poll(2) reports only valid descriptors")
    let (index, mask) = Self.position(of: descriptor)
    while index >= words.count { words.append(0) }
    words[index] |= mask
  }

  /// Removes all descriptors, and keeps the allocated memory.
  mutating func removeAll() {
    for index in words.indices { words[index] = 0 }
  }

  private static func position(of descriptor: Int32) -> (index: Int, mask: UInt64) {
    let (index, bit) = Int(descriptor).quotientAndRemainder(dividingBy: UInt64.bitWidth)
    return (index, 1 << bit)
  }
}
