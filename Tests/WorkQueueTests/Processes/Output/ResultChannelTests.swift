import Foundation
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ResultChannelTests {
  private func write(_ text: String, to channel: ResultChannel) throws {
    let bytes = Array(text.utf8)
    try #require(
      bytes.withUnsafeBytes { Glibc.write(channel.writeEnd, $0.baseAddress, $0.count) } == bytes.count)
  }

  /// Reads the available lines and rejects the status 99; returns the parsed lines and the error for a rejected line.
  private func read(
    _ channel: ResultChannel, includingPartialLine: Bool = false
  ) -> (results: [ResultLine], error: String?) {
    var results: [ResultLine] = []
    let error = channel.readLines(maxReads: 16, includingPartialLine: includingPartialLine) { result in
      results.append(result)
      return result.exitStatus != 99
    }
    return (results, error)
  }

  @Test func `returns results when their lines are complete, and the incomplete rest on request`() throws {
    let channel = try ResultChannel(pipes: PipeSupply())
    #expect(read(channel).results == [])
    try write("0\n1 o", to: channel)
    #expect(read(channel).results == [ResultLine(exitStatus: 0)])
    #expect(read(channel).results == [])
    try write("n\n2\n#3 4", to: channel)
    #expect(read(channel).results == [ResultLine(exitStatus: 1, reason: "on"), ResultLine(exitStatus: 2)])
    #expect(read(channel).results == [])
    let last = read(channel, includingPartialLine: true)
    #expect(last.results == [ResultLine(taskNumber: 3, exitStatus: 4)])
    #expect(last.error == nil)
  }

  @Test(arguments: [("\n", ""), ("99\n", "99"), ("done\u{7}\n", "done\u{fffd}")])
  func `reads nothing after a line that is empty, malformed or refused`(line: String, quoted: String) throws {
    let channel = try ResultChannel(pipes: PipeSupply())
    try write("0\n\(line)1\n", to: channel)
    #expect(read(channel).error == "no result on descriptor 3: '\(quoted)'")
    try write("2\n", to: channel)
    #expect(read(channel).results == [])
    #expect(channel.hasRejectedLine)
  }

  @Test func `names the unknown key of a result`() throws {
    let channel = try ResultChannel(pipes: PipeSupply())
    let line = #"{"exit_status":0,"reply":"x"}"#
    try write("\(line)\n", to: channel)
    #expect(read(channel).error == "the unknown key 'reply' on descriptor 3: '\(line)'")
  }

  @Test func `limits an incomplete line to 4096 bytes, and reports that the line is too long`() throws {
    let channel = try ResultChannel(pipes: PipeSupply())
    try write(String(repeating: "x", count: 4096), to: channel)
    #expect(read(channel).error == nil)
    try write("x", to: channel)
    let error = try #require(read(channel).error)
    #expect(error.hasPrefix("a line of more than 4096 bytes on descriptor 3: 'xxx"))
    #expect(read(channel).error == nil)
  }

  @Test func `says that a line is nested too deeply`() {
    let line =
      #"{"progress":"# + String(repeating: "[", count: 499) + String(repeating: "]", count: 499) + "}"
    #expect(ResultLine(Array(line.utf8)[...]) == nil)
    let message = ResultChannel.errorMessage(forMalformedLine: Array(line.utf8)[...])
    #expect(message.hasPrefix("JSON that is nested too deeply (more than 499 levels) on descriptor 3: "))
  }
}
