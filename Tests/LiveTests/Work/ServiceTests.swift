import Foundation
import TestSupport
import Testing

/// The systemd unit: its verification by systemd, and the behavior of the worker that it starts.
///
/// The tests run without systemd and send the signals of `KillMode=mixed` themselves: TERM to the worker, and
/// KILL to all processes after the stop timeout. `packaging/try-service` runs the unit under systemd.
@Suite(.live) struct ServiceTests {
  private static let packaging = "\(TestEnvironment.repository)/packaging"

  private static func unit() throws -> String {
    let directory = URL(filePath: TestEnvironment.binary).deletingLastPathComponent().path
    return try String(contentsOfFile: "\(packaging)/workq@.service.in", encoding: .utf8)
      .replacing("@bindir@", with: directory)
  }

  private static func setting(_ name: String, in text: String) throws -> String {
    let line = text.split(separator: "\n").first { $0.hasPrefix("\(name)=") }
    return String(try #require(line, "no \(name)").dropFirst(name.count + 1))
  }

  /// The worker as the unit starts it; the shell splits the settings into arguments as systemd does.
  private static func worker(on queue: String, _ settings: [String: String]) throws -> Program {
    let start = try setting("ExecStart", in: unit()).replacing("%t/workq/%i", with: runtimeDirectory())
      .replacing("%i", with: "instance")
    var program = Program("/bin/sh", ["-c", "exec \(start)"])
    program.environment = ["PATH": "/usr/bin:/bin", "WORKQ_QUEUE": queue, "WORKQ_URL": Broker.shared.url]
    program.environment.merge(settings) { $1 }
    return program
  }

  /// Stands in for systemd's RuntimeDirectory; it is removed with the broker.
  private static func runtimeDirectory() throws -> String {
    let directory = "\(Broker.shared.directory)/run-\(UUID().uuidString)"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    return directory
  }

  @Test func `systemd-analyze accepts the unit and rates its exposure at 2 of 10 or less`() throws {
    let directory = try ScratchDirectory()
    let file = directory.url.appending(path: "workq@.service")
    try Data(try Self.unit().utf8).write(to: file)
    let analyze = "/usr/bin/systemd-analyze"
    let verified = try Program(analyze, ["verify", "--man=no", file.path]).run()
    #expect(verified.status == 0, "\(verified.error)")
    #expect(verified.output == "", "\(verified.error)")
    #expect(verified.error == "", "\(verified.error)")
    let arguments = ["security", "--offline=true", "--threshold=20", "--no-pager", file.path]
    let secure = try Program(analyze, arguments).run()
    #expect(secure.status == 0, "more than 2.0 of 10: \(secure.output.suffix(200))\(secure.error)")
  }

  @Test func `the service finishes its running task, starts no other and exits with 0 on SIGTERM`() throws {
    let queue = freshQueue()
    let gate = try NamedPipe()
    let script = try TemporaryFile("echo \"$2 begun\"; read line <\"$1\"; echo \"$line\"")
    try publish(["first", "second"], to: queue)
    let example = try String(contentsOfFile: "\(Self.packaging)/example.env", encoding: .utf8)
    let options = try Self.setting("WORKQ_OPTIONS", in: example)
    let worker = try Self.worker(
      on: queue,
      [
        "WORKQ_OPTIONS": "\(options) --jobs 1 -v", "WORKQ_COMMAND": "/bin/sh \(script.path) \(gate.path)",
      ]
    ).start()
    try waitUntil("the broker has delivered a task") { try waiting(in: queue) == 1 }
    try worker.waitForStart(of: 1)
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    #expect(worker.isRunning)
    try gate.write("ended by itself\n")
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.output == "first begun\nended by itself\n")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `the alert rules fire for a worker that is dead, is disconnected or parks tasks`() throws {
    let promtool = "\(TestEnvironment.repository)/.build/prometheus/usr/bin/promtool"
    try Program(promtool, ["test", "rules", "\(Self.packaging)/try-alerts.yml"]).succeed()
  }

  @Test func `the unit's stop timeout is longer than its grace period and kill delay`() throws {
    let unit = try Self.unit()
    let timeout = try #require(try Self.setting("TimeoutStopSec", in: unit).firstMatch(of: #/^(\d+)s$/#))
    let grace = try #require(unit.firstMatch(of: #/--grace (\d+)s /#))
    // A command gets TERM after --grace, and KILL 10 s later, the default of --kill-after.
    #expect(try #require(Int(grace.1)) + 10 < #require(Int(timeout.1)))
    try expect(Self.setting("KillMode", in: unit), equals: "mixed")
  }

  @Test func `the unit restarts the worker after every exit but that of a usage error`() throws {
    let unit = try Self.unit()
    try expect(Self.setting("Restart", in: unit), equals: "always")
    try expect(Self.setting("RestartPreventExitStatus", in: unit), equals: "64")
    try expect(Self.setting("StartLimitIntervalSec", in: unit), equals: "0")
    try expect(Self.worker(on: freshQueue(), [:]).run().status, equals: 64)  // no command
  }

  @Test func `the unit's metrics are in a directory that others can read, with a label for each instance`()
    throws
  {
    let unit = try Self.unit()
    let directory = try Self.setting("RuntimeDirectory", in: unit)
    let start = try Self.setting("ExecStart", in: unit)
    #expect(start.contains(" --metrics %t/\(directory)/%i.prom "))
    #expect(!unit.contains("RuntimeDirectoryMode"), "0755 is the default")
    let worker = try Self.worker(on: emptyQueue(), ["WORKQ_COMMAND": "cat", "WORKQ_OPTIONS": "--drain"])
    try expect(worker.run().status, equals: 0)
    let path = try #require(worker.arguments[1].firstMatch(of: /--metrics (\S+)/)).1
    let attributes = try FileManager.default.attributesOfItem(atPath: String(path))
    #expect(attributes[.posixPermissions] as? Int == 0o644)
    #expect(try String(contentsOfFile: String(path), encoding: .utf8).contains(":instance.prom\""))
  }
}
