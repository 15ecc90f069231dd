import Foundation
import TestSupport
import Testing

/// A drain without other workers, whose own tasks the broker holds where no count shows them.
///
/// The simulation's stories have the waits of several minutes.
@Suite(.live, .everyVersion) final class LoneDrainTests {
  private static let types = ["classic", "quorum"]
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  /// Starts a drain that has prefetched three tasks through the proxy, and runs the first one until `gate` is removed.
  private func startDrain(type: String, through proxy: FaultProxy, gate: String) throws -> RunningProgram {
    try host.sh("workq declare q --type \(type); seq 3 | workq publish --lines -q q; touch '\(gate)'")
    let script = "while [ -e '\(gate)' ]; do sleep 0.05; done; cat; echo"
    let drain = try worker("q", ["--drain", "--prefetch", "3", "-v"], script: script)
      .at(host.broker.with(url: proxy.url(of: host.broker))).start()
    try drain.waitForError("1: started")
    return drain
  }

  @Test(arguments: types) func `a drain stays until the broker has given up its old connection`(type: String)
    throws
  {
    let directory = try ScratchDirectory.inMemory()
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let drain = try startDrain(type: type, through: proxy, gate: "\(directory.path)/gate")
    proxy.halfOpen(untilStop: true)
    try drain.waitForError("connected again")
    try FileManager.default.removeItem(atPath: "\(directory.path)/gate")
    try drain.waitForError("to give up this worker's old connection, which may hold tasks of 'q'")
    proxy.cut(only: 1)
    let result = try drain.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(Set(result.outputLines) == ["1", "2", "3"])
  }

  @Test(arguments: types) func `a cut that the broker has noticed costs no wait`(type: String) throws {
    let directory = try ScratchDirectory.inMemory()
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let drain = try startDrain(type: type, through: proxy, gate: "\(directory.path)/gate")
    proxy.cut()
    try drain.waitForError(": redelivered;")
    try FileManager.default.removeItem(atPath: "\(directory.path)/gate")
    let result = try drain.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(!result.error.contains("old connection"), "\(result.error)")
  }

  @Test func `a retry that a full queue has refused is work that is left`() throws {
    let directory = try ScratchDirectory.inMemory()
    let gate = "\(directory.path)/gate"
    try host.sh("workq declare q --type quorum; seq 0 30 | workq publish --lines -q q; touch '\(gate)'")
    try Broker.shared.setPolicy(
      "full", #"{"max-length":2,"overflow":"reject-publish"}"#, for: "^q$", priority: 1, in: host.name)
    try waitUntil("the queue refuses tasks") {
      try host.workq("publish", "-q", "q", "filler").run().status != 0
    }
    let script = "[ $(cat) != 0 ] && while [ -e '\(gate)' ]; do sleep 0.05; done"
    let drain = try worker("q", ["--drain", "--retry-delay", "1s", "-v"], script: script).at(host.broker)
      .start()
    try drain.waitForError("1: started")
    try waitUntil("the retry is due") { try waiting(in: "q.retry.1000ms", at: host.broker) == 0 }
    try FileManager.default.removeItem(atPath: gate)
    let result = try drain.end()
    #expect(result.status == 75, "\(result.error)")
    #expect(result.error.contains("1 task failed, and its retry has not come back"), "\(result.error)")
  }

  @Test(.slow, arguments: [[], ["--rate", "10/s"], ["--also", "other"]])
  func `drains that run each other's retries succeed`(options: [String]) throws {
    try host.sh("seq 90 | workq publish --lines -q q")
    let script = "sleep 0.1; case $(cat) in *[05]) [ $WORKQ_ATTEMPT = 2 ] ;; esac"
    let drain = worker(
      "q", ["--drain", "--wait-for-retries", "--retry-delay", "1s"] + options, script: script)
    for running in try (1...3).map({ _ in try drain.at(host.broker).start() }) {
      let result = try running.end()
      #expect(result.status == 0, "\(result.error)")
    }
  }
}
