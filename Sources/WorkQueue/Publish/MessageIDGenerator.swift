internal import Glibc
internal import SystemSupport

/// Makes message ids: random UUIDs (version 4) as text.
///
/// Foundation's UUIDs need a system call and a printf(3) each: a fifth of the CPU time of publishing a small task.
package struct MessageIDGenerator: ~Copyable {
  /// As many random bytes as one system call returns.
  private var randomWords = [UInt64](repeating: 0, count: 32)
  private var usedWordCount = 32

  package init() {}

  /// A new id: "b6f0a7f2-4d5b-4c36-9d3e-5b1f6f0c9a11".
  package mutating func next() -> String {
    if usedWordCount == randomWords.count { refill() }
    // The first digit of the third group is the version, and the first two bits of the fourth one are the variant.
    var high = randomWords[usedWordCount] & ~0xf000 | 0x4000
    var low = randomWords[usedWordCount + 1] >> 2 | 1 << 63
    usedWordCount += 2
    return unsafe String(unsafeUninitializedCapacity: 36) { text in
      for index in 0..<36 {
        guard index != 8, index != 13, index != 18, index != 23 else {
          unsafe text[index] = UInt8(ascii: "-")
          continue
        }
        let digit = UInt8(high >> 60)
        unsafe text[index] = digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10
        (high, low) = (high << 4 | low >> 60, low << 4)
      }
      return 36
    }
  }

  /// The id of a message that follows from another one: the same for the same id and queue.
  package static func derivedID(from id: String, for queue: String) -> String {
    let (digits, ends) = (Array("\(id)\0\(queue)".utf8).digest, [8, 12, 16, 20, 32])
    return zip([0] + ends, ends).map { String(digits.dropFirst($0).prefix($1 - $0)) }.joined(separator: "-")
  }

  private mutating func refill() {
    let code = unsafe randomWords.withUnsafeMutableBytes { unsafe getentropy($0.baseAddress, $0.count) }
    precondition(code == 0, "the system has no random numbers")
    usedWordCount = 0
  }
}
