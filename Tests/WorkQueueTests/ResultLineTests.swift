import Foundation
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ResultLineTests {
  private func read(_ text: String) -> ResultLine? { ResultLine(Array(text.utf8)[...]) }

  @Test(
    arguments: [
      ("0", ResultLine(exitStatus: 0)), ("255", ResultLine(exitStatus: 255)),
      ("007", ResultLine(exitStatus: 7)),
      ("1\r", ResultLine(exitStatus: 1)), ("0 ", ResultLine(exitStatus: 0)),
      ("#17 0", ResultLine(taskNumber: 17, exitStatus: 0)),
      ("75 retry-in=37", ResultLine(exitStatus: 75, retryDelay: .seconds(37))),
      ("75 retry-in=500ms", ResultLine(exitStatus: 75, retryDelay: .milliseconds(500))),
      (
        "#2 75 retry-in=5m try later: it is full",
        ResultLine(taskNumber: 2, exitStatus: 75, retryDelay: .seconds(300), reason: "try later: it is full")
      ),
      ("65 not a picture", ResultLine(exitStatus: 65, reason: "not a picture")),
      ("1 a retry-in=5s", ResultLine(exitStatus: 1, reason: "a retry-in=5s")),
    ] as [(String, ResultLine)])
  func `reads a status with an optional task number, delay and reason`(text: String, line: ResultLine) {
    #expect(read(text) == line)
  }

  @Test(arguments: [
    #"{"task":2,"exit_status":75,"error":"full","retry_in_seconds":1.5,"body":"é"}"#,
    #"{"task":2,"exit_status":75,"error":"full","retry_in_seconds":1.5,"body_base64":"w6k="}"#,
    #"{"task":2,"status":75,"reason":"full","retry_in":"1.5s","reply":"é"}"#,
    #"{"task":2,"status":75,"reason":"full","retry_in":1.5,"reply_base64":"w6k="}"#,
  ])
  func `reads an object with the keys of workq's JSON, or with the short ones`(text: String) {
    let line = ResultLine(
      taskNumber: 2, exitStatus: 75, retryDelay: .milliseconds(1500), reason: "full", output: Array("é".utf8))
    #expect(read(text) == line)
  }

  @Test(arguments: [
    #"{"exit_status":0,"status":0}"#, #"{"exit_status":256}"#, #"{"body":"a"}"#,
    "", " ", " 0", "ok", "-1", "256", "1.0", "0x1", "#", "#1", "# 0", "#0 0", "#x 0", "#1 x", "0,", "١",
    "75 retry-in=", "75 retry-in=soon", "75 retry-in=-5", "99999999999999999999",
    "#99999999999999999999 0",
  ])
  func `refuses a line that is not a result`(text: String) {
    #expect(read(text) == nil)
  }

  @Test func `cuts a reason to 1024 bytes between characters, and refuses a line over 4096 bytes`() {
    let reason = read("1 " + String(repeating: "é", count: 1000))?.reason
    #expect(reason == String(repeating: "é", count: 512))
    #expect(read("1 x" + String(repeating: "é", count: 1000))?.reason?.utf8.count == 1023)
    #expect(read("1 " + String(repeating: "x", count: 4094))?.reason?.utf8.count == 1024)
    #expect(read("1 " + String(repeating: "x", count: 4095)) == nil)
    #expect(read(String(repeating: "0", count: 4097)) == nil)
  }

  @Test func `replaces control characters, bidi overrides and invalid UTF-8 in a reason`() {
    let bytes = Array("1 a\u{1b}[2Jb\tc\u{9b}d\u{202e}e".utf8) + [0xff, 0x66]
    #expect(ResultLine(bytes[...])?.reason == "a\u{fffd}[2Jb\u{fffd}c\u{fffd}d\u{fffd}e\u{fffd}f")
  }
}

@Suite(.units) struct ResultChannelTests {
  private func write(_ text: String, to channel: ResultChannel) throws {
    let bytes = Array(text.utf8)
    try #require(
      bytes.withUnsafeBytes { Glibc.write(channel.writeEnd, $0.baseAddress, $0.count) } == bytes.count)
  }

  /// The results that are read until one is refused, and why it is.
  private func read(
    _ channel: ResultChannel, takesRest: Bool = false
  ) -> (results: [ResultLine], complaint: String?) {
    var results: [ResultLine] = []
    let complaint = channel.readLines(maxReads: 16, includingPartialLine: takesRest) { result in
      results.append(result)
      return result.exitStatus != 99
    }
    return (results, complaint)
  }

  @Test func `returns results when their lines are complete, and the incomplete rest on request`() throws {
    let channel = try ResultChannel()
    #expect(read(channel).results == [])
    try write("0\n1 o", to: channel)
    #expect(read(channel).results == [ResultLine(exitStatus: 0)])
    #expect(read(channel).results == [])
    try write("n\n2\n#3 4", to: channel)
    #expect(read(channel).results == [ResultLine(exitStatus: 1, reason: "on"), ResultLine(exitStatus: 2)])
    #expect(read(channel).results == [])
    let rest = read(channel, takesRest: true)
    #expect(rest.results == [ResultLine(taskNumber: 3, exitStatus: 4)])
    #expect(rest.complaint == nil)
  }

  @Test(arguments: [("\n", ""), ("99\n", "99"), ("done\u{7}\n", "done\u{fffd}")])
  func `reads nothing after a line that is empty, malformed or refused`(line: String, quoted: String) throws {
    let channel = try ResultChannel()
    try write("0\n\(line)1\n", to: channel)
    #expect(read(channel).complaint == "no result on descriptor 3: '\(quoted)'")
    try write("2\n", to: channel)
    #expect(read(channel).results == [])
    #expect(channel.hasRejectedLine)
  }

  @Test func `limits an incomplete line to 4096 bytes, and reports that the line is too long`() throws {
    let channel = try ResultChannel()
    try write(String(repeating: "x", count: 4096), to: channel)
    #expect(read(channel).complaint == nil)
    try write("x", to: channel)
    let complaint = try #require(read(channel).complaint)
    #expect(complaint.hasPrefix("a line of more than 4096 bytes on descriptor 3: 'xxx"))
    #expect(read(channel).complaint == nil)
  }
}
