import Foundation
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct TextEncodingTests {
  @Test(
    arguments: [
      (.utf16, "UTF-16"), (.utf16LittleEndian, "UTF-16"), (.utf16BigEndian, "UTF-16"), (.utf32, "UTF-32"),
    ] as [(String.Encoding, String)])
  func `recognises the first line of text that is not UTF-8`(encoding: String.Encoding, name: String) throws {
    let text = try #require("resize Käse.png\nx\n".data(using: encoding))
    let line = Array(text.prefix { $0 != 0x0a })
    #expect(TextEncoding.unreadableReason(firstLine: line)?.hasPrefix("\(name) text: convert it") == true)
  }

  @Test(arguments: ["", "a", "é\0", "a\0b", "a\0b\0c", "\0a\0b", "a\0\0b", "\0\0\0\0", "resize Käse.png\r"])
  func `accepts UTF-8, Latin-1 and records with single NUL bytes`(line: String) {
    #expect(TextEncoding.unreadableReason(firstLine: Array(line.utf8)) == nil)
    #expect(TextEncoding.unreadableReason(firstLine: line.unicodeScalars.map { UInt8($0.value) }) == nil)
  }

  @Test(arguments: ["x\0y\0\r\0", "\0x\0y\0\r\0", "x\0y\0"])
  func `recognises a line of UTF-16 between others`(line: String) {
    #expect(TextEncoding.isUTF16(Array(line.utf8)))
  }

  @Test(
    arguments: [
      ([0x1f, 0x8b, 8, 0], "zcat"), (Array("PK\u{3}\u{4}x".utf8), "save it as text"),
      (Array("%PDF-1.7".utf8), "pdftotext"),
    ] as [([UInt8], String)])
  func `recognises files that are no text`(start: [UInt8], remedy: String) {
    #expect(TextEncoding.unreadableReason(firstLine: start)?.contains(remedy) == true)
  }

  @Test func `converts a list in UTF-16 that head(1) has cut, and none with a line in ASCII`() throws {
    let list = [0xff, 0xfe] + Array(try #require("a\né\n".data(using: .utf16LittleEndian)))
    let text = Array("\u{feff}a\né\n".utf8)
    #expect(TextEncoding.transcodeToUTF8(utf16: list) == text)
    #expect(TextEncoding.transcodeToUTF8(utf16: list.dropLast()) == text)
    for line in ["b.jpg\n", "bc.jpg\n"] {
      #expect(TextEncoding.transcodeToUTF8(utf16: list + Array(line.utf8)) == nil)
    }
  }

  @Test func `drops a byte order mark only at the start of a text`() {
    let mark: [UInt8] = [0xef, 0xbb, 0xbf]
    #expect(TextEncoding.droppingByteOrderMark((mark + [0x61] + mark)[...]) == ([0x61] + mark)[...])
    #expect(TextEncoding.droppingByteOrderMark(mark.dropLast()) == mark.dropLast())
  }
}
