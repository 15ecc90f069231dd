import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct LineTaggerTests {
  private func bytes(_ text: String) -> ArraySlice<UInt8> { Array(text.utf8)[...] }

  @Test func `tags each line when its bytes arrive in pieces of any size`() {
    let text = "one\ntwo\n\nfour"
    for size in 1...text.utf8.count {
      var tagger = LineTagger(number: 7)
      var result: [UInt8] = []
      var remainder = bytes(text)
      while !remainder.isEmpty {
        result += tagger.add(remainder.prefix(size))
        remainder = remainder.dropFirst(size)
      }
      result += tagger.finish()
      #expect(String(decoding: result, as: UTF8.self) == "[7] one\n[7] two\n[7] \n[7] four\n")
      #expect(tagger.finish() == [])
    }
  }

  @Test func `passes on a long line before its newline arrives`() {
    var tagger = LineTagger(number: 1)
    let chunk = [UInt8](repeating: 0x41, count: 40_000)
    #expect(tagger.add(chunk[...]).isEmpty)
    #expect(tagger.add(chunk[...]).count == 80_000 + 5)
    #expect(tagger.finish().isEmpty)
  }
}
