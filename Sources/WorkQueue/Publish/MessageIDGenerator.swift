internal import Glibc
internal import SystemSupport

/// Makes message ids, which are random UUIDs (version 4) as text.
///
/// Foundation's UUIDs need a system call and a printf(3) each, which is a fifth of the CPU time of publishing a small
/// task.
package struct MessageIDGenerator: ~Copyable {
  /// The number of words in 256 bytes, which is the most that one getentropy(3) returns.
  private static var wordCount: Int { 32 }
  /// The length of a UUID, which has 32 hexadecimal digits and four hyphens.
  private static var textLength: Int { 36 }

  private var randomWords: [UInt64] = Array(repeating: 0, count: Self.wordCount)
  private var usedWordCount: Int = Self.wordCount

  package init() {}

  /// Returns a new id, such as "b6f0a7f2-4d5b-4c36-9d3e-5b1f6f0c9a11".
  package mutating func next() -> String {
    if usedWordCount == randomWords.count { refill() }
    // The first digit of the third group is the version, and the first two bits of the fourth group are the variant.
    var high = (randomWords[usedWordCount] & ~0xf000) | 0x4000
    var low = (randomWords[usedWordCount + 1] >> 2) | (1 << 63)
    usedWordCount += 2
    return unsafe String(unsafeUninitializedCapacity: Self.textLength) { text in
      for index in 0..<Self.textLength {
        let isHyphen = index == 8 || index == 13 || index == 18 || index == 23
        if isHyphen {
          unsafe text[index] = UInt8(ascii: "-")
          continue
        }
        let digit = UInt8(high >> 60)
        unsafe text[index] = digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10
        // Shift the 128 bits to the left by one digit.
        high = (high << 4) | (low >> 60)
        low <<= 4
      }
      return Self.textLength
    }
  }

  /// Returns the id of a message that follows from another message, which depends only on that id and the queue.
  package static func derivedID(from id: String, for queue: String) -> String {
    let digits = Array("\(id)\0\(queue)".utf8).digestOrExit()
    let groups = [0..<8, 8..<12, 12..<16, 16..<20, 20..<32]
    return groups.map { String(digits.dropFirst($0.lowerBound).prefix($0.count)) }.joined(separator: "-")
  }

  private mutating func refill() {
    let code = unsafe randomWords.withUnsafeMutableBytes { unsafe getentropy($0.baseAddress, $0.count) }
    precondition(code == 0, "the system has no random numbers")
    usedWordCount = 0
  }
}
