import Foundation
import TestSupport
import Testing

@testable import WorkQueue

/// Tests what other commands make of the tasks that `declare --recreate` has put aside.
@Suite(.live) struct UnfinishedConversionTests {
  private let host: OwnVirtualHost
  private let notice =
    "'q.converting' has 3 tasks of an unfinished --recreate (to finish it, repeat: workq declare q ... --recreate)"

  init() throws { host = try OwnVirtualHost() }

  /// Leaves three tasks of a queue where an interrupted recipe, or a killed `--recreate` of workq 2.9.5, leaves them.
  private func putTasksAside(of queue: String = "q", type: String = "classic") throws {
    try host.sh(
      """
      workq declare q \(queue) --type \(type)
      workq declare \(queue).converting --type quorum --overflow reject-publish
      seq 3 | workq publish --lines -q \(queue).converting
      """)
  }

  private func expectRun(
    _ line: String, status: Int32, says text: String, as user: Broker? = nil,
    sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let result = try Program.workq(line.split(separator: " ").map(String.init)).at(user ?? host.broker).run()
    #expect(result.status == status, "\(line): \(result.error)", sourceLocation: sourceLocation)
    #expect(result.error.contains(text), "\(line): \(result.error)", sourceLocation: sourceLocation)
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `an interrupted change fails a wait, a drain and a save, and other commands warn`(type: String) throws
  {
    try putTasksAside(type: type)
    for line in [
      "wait q", "peek q --all --json", "peek q --all --grep 1", "work -q q --drain --quiet --fake",
      "work -q r --also q --drain --wait-for-retries -- true",
    ] {
      try expectRun(line, status: 75, says: notice)
    }
    for line in ["status q", "purge q --all --force --quiet"] { try expectRun(line, status: 0, says: notice) }
    #expect(try !host.sh("workq wait q --force; workq failed q").error.contains("converting"))

    try host.sh("workq purge q --delete --all --force")
    for line in ["wait q", "peek q --all"] { try expectRun(line, status: 75, says: notice) }
    for line in ["wait q --force", "status q"] { try expectRun(line, status: 78, says: notice) }
    try expect(
      host.sh("workq declare q --type \(type) --recreate --force").output,
      equals: "q: recreated, 3 waiting, 0 consumers\n")
    try expect(host.sh("workq status q").error, equals: "")
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `the temporary queue that a change has declared itself is recognised`(type: String) throws {
    try host.sh("workq declare q --type classic; seq 1000 | workq publish --lines -q q")
    let change = "declare q --type \(type) --max-bytes 300 --overflow reject-publish --recreate --force"
    try expectRun(change, status: 75, says: "tasks may wait in 'q.converting'")
    // `wait` would first wait for the tasks that have moved back.
    try host.sh("workq purge q --force")
    for line in ["wait q", "peek q --all"] {
      try expectRun(line, status: 75, says: "of an unfinished --recreate")
    }
  }

  @Test(.everyVersion) func `the interrupted change of a failed queue counts, too`() throws {
    try putTasksAside(of: "q.failed")
    let notice = "'q.failed.converting' has 3 tasks of an unfinished --recreate"
    for line in ["wait q", "peek q --all"] { try expectRun(line, status: 75, says: notice) }
    try host.sh("workq work -q q --drain --fake")
    for line in ["status q", "failed q", "retry q", "purge q --all --force"] {
      try expectRun(line, status: 0, says: notice)
    }
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `a wait outlasts the lock, although the queue is missing and no count shows a task`(type: String)
    throws
  {
    try host.sh("workq declare q.converting --type quorum --overflow reject-publish")
    let lock = try Peer.holder(ofExclusive: "q.once.recreate.lock", at: host.broker)
    try lock.waitForOutput("ready")
    let waiter = try host.workq("wait", "q", "--force", "--json").start()
    let notice = "'q.converting' may have tasks of a running --recreate"
    try waiter.waitForError(notice)
    try expectRun("peek q --all", status: 75, says: notice)
    try host.sh("workq declare q --type \(type)")
    try expectRun("work -q q --drain --fake", status: 75, says: notice)
    try host.sh("workq publish -q q a")
    lock.signal(SIGKILL)
    try waiter.waitForOutput(#""waiting":1"#)
    try host.sh("workq work -q q --count 1 -- true")
    try expect(waiter.end().status, equals: 0)
  }

  @Test(.slow, .everyVersion, arguments: ["classic", "quorum"])
  func `a wait beside a change ends after the last task`(type: String) throws {
    try host.sh("workq declare q --type classic; seq 200 | workq publish --lines -q q")
    let waiter = try host.workq("wait", "q", "--json").start()
    try waiter.waitForOutput(#""waiting":200"#)
    try host.sh("workq declare q --type \(type) --dead-letter --recreate --force")
    try waiter.waitForOutput(#""waiting":200"#, count: 2)
    try host.sh("workq work -q q --drain -- true")
    try expect(waiter.end().status, equals: 0)
  }

  @Test(
    .everyVersion,
    arguments: [
      "classic --overflow reject-publish", "quorum", "quorum --overflow reject-publish --max-length 9",
    ])
  func `a user's own queue with that name changes nothing`(properties: String) throws {
    try host.sh(
      "workq declare q; workq declare q.converting --type \(properties); workq publish -q q.converting film")
    #expect(
      try !host.sh("workq wait q; workq peek q --all; workq status q; workq work -q q --drain --fake").error
        .contains(
          "converting"))
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `a wait that names the temporary queue succeeds once a worker has emptied it`(type: String) throws {
    try putTasksAside(type: type)
    let waiter = try host.workq("wait", "q", "q.converting", "--json").start()
    try waiter.waitForOutput(#""waiting":3"#)
    let consumer = try worker("q.converting", script: "true").at(host.broker).start()
    let result = try waiter.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(!result.error.contains("--recreate"))
    try expect(host.broker.taskCount(in: "q.converting"), equals: 0)
    consumer.signal(SIGTERM)
    try expect(consumer.end().status, equals: 0)
  }

  @Test(.everyVersion) func `a wait that names the temporary queue still outlasts the lock`() throws {
    try host.sh("workq declare q; workq declare q.converting --type quorum --overflow reject-publish")
    let lock = try Peer.holder(ofExclusive: "q.once.recreate.lock", at: host.broker)
    try lock.waitForOutput("ready")
    let waiter = try host.workq("wait", "q", "q.converting").start()
    try waiter.waitForError("'q.converting' may have tasks of a running --recreate")
    lock.signal(SIGKILL)
    try expect(waiter.end().status, equals: 0)
  }

  @Test(.everyVersion) func `a wait that names the temporary queue need not identify it`() throws {
    try putTasksAside()
    let consumer = try worker("q.converting", script: "echo done").at(host.broker).start()
    try consumer.waitForOutput("done", count: 3)
    try host.withUser(configure: #"\.worker\."#, write: ".*", read: ".*") { user in
      try expect(Program.workq("wait", "q", "q.converting", "--quiet").at(user).succeed().error, equals: "")
    }
    consumer.signal(SIGTERM)
    try expect(consumer.end().status, equals: 0)
  }

  @Test(.everyVersion) func `a queue that the user may not identify is only named`() throws {
    try putTasksAside()
    try host.withUser(configure: #"^q\.worker\."#, write: ".*", read: ".*") { user in
      let notice = "workq cannot tell whether that queue is part of 'q': ACCESS_REFUSED"
      for line in ["wait q --quiet", "peek q --all", "status q"] {
        try expectRun(line, status: 0, says: notice, as: user)
      }
    }
  }

  @Test func `an ordinary run does not look for a change`() throws {
    try host.sh(
      "workq declare q; workq wait q; workq peek q --all; workq status q; workq failed q; workq purge q --all -f"
    )
    try expect(host.logLines(with: "converting") + host.logLines(with: "recreate.lock"), equals: [])
  }

  @Test func `the advice names a queue that begins with a dash as --recreate accepts it`() throws {
    try host.sh(
      """
      workq declare --type quorum --overflow reject-publish -- -q -q.converting
      workq publish --queue=-q.converting task
      """)
    try expectRun("status --queue=-q", status: 0, says: "repeat: workq declare ... --recreate -- -q)")
  }

  @Test func `a watch warns once`() throws {
    try putTasksAside()
    let watch = try host.workq("status", "q", "--watch=500ms", "--json").start()
    try watch.waitForOutput("\n", count: 3)
    watch.signal(SIGTERM)
    try expect(watch.end().error, equals: "workq: \(notice)\n")
  }

  @Test func `a search that has found enough succeeds, and warns`() throws {
    try putTasksAside()
    try host.sh("workq publish -q q wanted")
    try expectRun("peek q --all --grep wanted --count 1", status: 0, says: notice)
  }

  /// The lock of another reader holds the save between its count and its reading.
  @Test(arguments: ["classic", "quorum"])
  func `a save notices a change that begins after its count`(type: String) throws {
    try host.sh(
      "workq declare q --type \(type); seq 3 | workq publish --lines -q q; workq publish -q q --delay 1h late"
    )
    let delayQueue = try #require(
      Broker.shared.queueTypes(in: host.name).keys.first { $0.hasPrefix("q.delay.") })
    let lock = try Peer.holder(ofExclusive: RelatedQueueNames.readingLock(for: delayQueue), at: host.broker)
    try lock.waitForOutput("ready")
    let save = try host.workq("peek", "q", "--all", "--count", "all", "--json").start()
    try waitUntil("the save asks for the lock") { try !host.logLines(with: "q.once.read.").isEmpty }
    try host.sh(
      "workq declare q.converting --type quorum --overflow reject-publish; workq move q q.converting")
    lock.signal(SIGKILL)
    let result = try save.end()
    #expect(result.status == 75)
    #expect(result.error.contains(notice), "\(result.error)")
  }

  @Test(.slow) func `a user's classic queue that does not answer is only named`() throws {
    let fixture = try RecreateFixture(taskCount: 0)
    try fixture.sh("workq declare $q.converting --type classic")
    try Broker.shared.suspend(classicQueue: fixture.temporary)
    defer { try? Broker.shared.resume(classicQueue: fixture.temporary) }
    let warnings = try fixture.sh("workq wait $q; workq peek $q --all").error
    #expect(warnings.ranges(of: "'\(fixture.temporary)' may have tasks").count == 2, "\(warnings)")
    #expect(!warnings.contains("--recreate"))
  }
}
