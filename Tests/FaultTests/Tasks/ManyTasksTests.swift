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

  /// Moves the tasks that contain `text`, and returns the channel number of each of the move's consumers.
  private func channels(moving text: String, at broker: Broker? = nil) throws -> [Int] {
    let trace = try TemporaryFile("")
    let arguments = ["-o", trace.path, "-e", "trace=write,sendto,sendmsg", "-xx", "-s", "4096"]
    try Program(
      "/usr/bin/strace", arguments + [TestEnvironment.binary, "move", "source", "target", "--grep", text]
    ).at(broker ?? host.broker).succeed()
    // A method frame with its channel, its size, and the class and method of `basic.consume`.
    let consume = #/\\x01\\x00\\x(..)\\x00\\x00\\x..\\x..\\x00\\x3c\\x00\\x14/#
    let frames = try String(contentsOfFile: trace.path, encoding: .utf8).matches(of: consume)
    return frames.compactMap { Int($0.1, radix: 16) }
  }

  @Test(arguments: [["--type", "classic"], ["--type", "quorum", "--single-active-consumer"]])
  func `many single acks are spread over channels, and the order stays`(options: [String]) throws {
    try fill(numbers, options: options)
    try #expect(Set(channels(moving: "7.jpg")).count > 2)
    try expect(tasks(in: "target"), equals: numbers.filter { $0.hasSuffix("7.jpg") })
    try expect(tasks(in: "source"), equals: numbers.filter { !$0.hasSuffix("7.jpg") })
  }

  @Test func `the order of a quorum queue stays beside a worker`() throws {
    try fill(numbers, options: ["--type", "quorum"])
    let running = try worker("source", ["-v", "--grace", "0s"], script: "exec sleep 600").at(host.broker)
      .start()
    try running.waitForStart(of: 1)
    try host.workq("purge", "source", "--grep", "7.jpg", "--force").succeed()
    try expect(tasks(in: "source"), equals: numbers.dropFirst().filter { !$0.hasSuffix("7.jpg") })
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
  }

  @Test func `a few acks among some thousand tasks need one channel`() throws {
    try fill(Array(numbers.prefix(5000)), options: ["--type", "classic"])
    try expect(Set(channels(moving: "777.jpg")), equals: [1])
  }

  @Test func `chosen tasks at the end of a long queue get a channel of their own`() throws {
    let late = (1...200).map { "late \($0)" }
    try fill(numbers + late, options: ["--type", "quorum"])
    try #expect(Set(channels(moving: "late")).count > 1)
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
    try Broker.shared.limit(user: user, "max-channels", to: 4)
    let channels = try channels(moving: "7.jpg", at: limited)
    #expect(channels.contains { $0 > 1 })
    #expect(channels.last == 1, "the last consumer is on the first channel of a new connection")
    try expect(tasks(in: "target").sorted(), equals: numbers.filter { $0.hasSuffix("7.jpg") }.sorted())
    try expect(tasks(in: "source").sorted(), equals: numbers.filter { !$0.hasSuffix("7.jpg") }.sorted())
  }
}
