import Foundation
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ResultLineTests {
  private func read(_ text: String) -> ResultLine? { ResultLine(Array(text.utf8)[...]) }

  @Test(
    arguments: [
      ("0", ResultLine(exitStatus: 0)),
      ("255", ResultLine(exitStatus: 255)),
      ("007", ResultLine(exitStatus: 7)),
      ("1\r", ResultLine(exitStatus: 1)),
      ("0 ", ResultLine(exitStatus: 0)),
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
    #"{"task":2,"exit_status":75,"error":"full","retry_in_seconds":"1.5s","body":"é"}"#,
  ])
  func `reads an object with the keys of workq's JSON`(text: String) {
    let line = ResultLine(
      taskNumber: 2, exitStatus: 75, retryDelay: .milliseconds(1500), reason: "full", output: Array("é".utf8))
    #expect(read(text) == line)
  }

  @Test(arguments: [
    #"{"status":0}"#, #"{"status":1,"progress":null}"#, #"{"exit_status":0,"reply":"a"}"#,
    #"{"exit_status":256}"#, #"{"body":"a"}"#,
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
