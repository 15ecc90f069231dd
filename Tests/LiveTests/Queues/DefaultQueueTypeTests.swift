import TestSupport
import Testing

/// The messages of `declare` in virtual hosts with different default types of queues.
@Suite(.live, .everyVersion) struct DefaultQueueTypeTests {
  private static let rejects = ["--overflow", "reject-publish"]

  /// Runs `declare` for a new queue, in a new virtual host with this default type.
  ///
  /// An `--arg` leaves the type to the virtual host on every version of RabbitMQ.
  private func declare(_ options: [String], defaultType: String) throws -> (status: Int32, error: String) {
    let host = freshQueue("host")
    try Broker.shared.addVirtualHost(host, defaultQueueType: defaultType)
    defer { try? Broker.shared.deleteVirtualHost(host) }
    let result = try Program.workq(["declare", "--vhost", host, "q", "--arg", "owner=tests"] + options).run()
    return (result.status, result.error)
  }

  @Test(arguments: [
    (["--max-length", "5"], "classic", true), (["--max-bytes", "5k"], "classic", true),
    (["--max-length", "5"], "quorum", false), (["--max-length", "5", "--type", "classic"], "quorum", true),
    (["--max-length", "5", "--type", "quorum"], "classic", false),
    (["--max-length", "5", "--dead-letter"], "classic", false),
  ])
  func `only a classic queue gets the warning about reject-publish`(
    options: [String], defaultType: String, isWarned: Bool
  ) throws {
    let result = try declare(Self.rejects + options, defaultType: defaultType)
    #expect(result.status == 0)
    #expect(
      result.error.contains("the classic queue 'q' drops its oldest tasks") == isWarned, "\(result.error)")
  }

  @Test(arguments: [
    (["--max-priority", "5"], "quorum", "classic", "--priority 5 or more; otherwise, "),
    (["--delivery-limit", "15"], "classic", "quorum", "("),
  ])
  func `an option that the default type lacks names the type that has it`(
    options: [String], defaultType: String, type: String, textBefore: String
  ) throws {
    let result = try declare(options, defaultType: defaultType)
    #expect(result.status == 78)
    #expect(result.error.hasSuffix("\(textBefore)use --type \(type))\n"), "\(result.error)")
    try expect(declare(options + ["--type", type], defaultType: defaultType).status, equals: 0)
  }
}
