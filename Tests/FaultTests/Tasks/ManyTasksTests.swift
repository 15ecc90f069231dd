import Foundation
import TestSupport
import Testing

/// Tests choosing some of so many tasks that the scan uses several channels.
@Suite(.live, .everyVersion, .serialized) struct ManyTasksTests {
  private let host: OwnVirtualHost
  private let numbers = (1...9000).map { "\($0).jpg" }

  init() throws { host = try OwnVirtualHost() }

  private func fill(_ tasks: [String], options: [String]) throws {
    try Program.workq(["declare", "source"] + options).at(host.broker).succeed()
    try host.workq("declare", "target").succeed()
    try publish(tasks, to: "source", at: host.broker)
  }

  private func tasks(in queue: String) throws -> [String] {
    try drain(queue, at: host.broker).map(\.text)
  }

  /// Moves the tasks that contain `text`, and returns the highest channel number on which the move has consumed.
  private func highestChannel(moving text: String) throws -> Int {
    let trace = try TemporaryFile("")
    let arguments = ["-o", trace.path, "-e", "trace=write,sendto,sendmsg", "-xx", "-s", "4096"]
    try Program(
      "/usr/bin/strace", arguments + [TestEnvironment.binary, "move", "source", "target", "--grep", text]
    ).at(host.broker).succeed()
    // A method frame with its channel, its size, and the class and method of `basic.consume`.
    let consume = #/\\x01\\x00\\x(..)\\x00\\x00\\x..\\x..\\x00\\x3c\\x00\\x14/#
    let channels = try String(contentsOfFile: trace.path, encoding: .utf8).matches(of: consume)
    return try #require(channels.compactMap { Int($0.1, radix: 16) }.max())
  }

  @Test(arguments: [["--type", "classic"], ["--type", "quorum", "--single-active-consumer"]])
  func `many single acks are spread over channels, and the order stays`(options: [String]) throws {
    try fill(numbers, options: options)
    try #expect(highestChannel(moving: "7.jpg") > 10)
    try expect(tasks(in: "target"), equals: numbers.filter { $0.hasSuffix("7.jpg") })
    try expect(tasks(in: "source"), equals: numbers.filter { !$0.hasSuffix("7.jpg") })
  }

  @Test func `a few acks among some thousand tasks need one channel`() throws {
    try fill(Array(numbers.prefix(5000)), options: ["--type", "classic"])
    try expect(highestChannel(moving: "777.jpg"), equals: 1)
  }

  @Test func `chosen tasks at the end of a long queue get a channel of their own`() throws {
    let late = (1...200).map { "late \($0)" }
    try fill(numbers + late, options: ["--type", "quorum"])
    try #expect(highestChannel(moving: "late") > 1)
    try expect(tasks(in: "target"), equals: late)
    try expect(tasks(in: "source"), equals: numbers)
  }

  @Test func `at the user's limit on channels, the move begins again, and loses or doubles no task`() throws {
    try fill(numbers, options: ["--type", "quorum", "--delivery-limit", "1"])
    let user = freshQueue("user")
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    try Broker.shared.setPermissions(of: user, in: host.name)
    let limited = host.broker.with(url: host.broker.url.replacing(/\/\/[^@]*@/, with: "//\(user):secret@"))
    try Broker.shared.limit(user: user, "max-channels", to: 5)
    let result = try Program.workq("move", "source", "target", "--grep", "7.jpg").at(limited).succeed()
    #expect(result.output == "source -> target: 900 moved, 8100 left\n")
    try #expect(!Broker.shared.logLines(with: "number of channels opened for user '\(user)'").isEmpty)
    try expect(tasks(in: "target").sorted(), equals: numbers.filter { $0.hasSuffix("7.jpg") }.sorted())
    try expect(tasks(in: "source").sorted(), equals: numbers.filter { !$0.hasSuffix("7.jpg") }.sorted())
  }
}
