import Foundation
import TestSupport
import Testing

/// The file of `--metrics`.
@Suite(.live) struct MetricsFileTests {
  private let queue = freshQueue("metrics")

  @Test func `a new metrics file is readable for collectors, and an old one keeps its mode`() throws {
    let script = #"""
      dir=$(mktemp -d) && cd "$dir" && umask 077
      for mode in 664 none; do
        "$0" work -q "$1" --quiet --idle-timeout 0 --metrics m.prom -- true; stat -c %a m.prom; chmod 664 m.prom
      done; rm -r "$dir"
      """#
    try expect(shell(script, queue).run().output, equals: "644\n664\n")
  }

  @Test func `writes metrics that promtool accepts, and refuses a file that another worker writes`() throws {
    let directory = try ScratchDirectory()
    let file = "\(directory.path)/work.prom"
    try publish(["good", "bad", "good"], to: queue)
    let options = ["-v", "--metrics", file, "--worker-name", "a \"b\"", "--on-failure", "park"]
    let running = try worker(queue, options, script: "read -r t; [ $t = good ]").start()
    try running.wait(for: .done("[3] good"))
    // This task has used up its attempts, so it is parked without a run.
    try expect(
      Program.workq("publish", "-q", queue, "-H", "x-workq-attempts:=9", "old").run().status, equals: 0)
    try running.waitForError("[4] old:")
    let second = try worker(queue, ["--metrics", file], script: "true").run()
    #expect(second.status == 73)
    #expect(second.error.contains("another worker writes to it"), "\(second.error)")
    let stopTime = time(nil)
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    let text = try String(contentsOfFile: file, encoding: .utf8)
    let labels = #"queue="\#(queue)",worker="a \"b\"""#
    #expect(text.containsWhole(#"workq_tasks_total{\#(labels),outcome="done"} 2"#), "\(text)")
    #expect(text.containsWhole(#"workq_tasks_total{\#(labels),outcome="parked"} 2"#), "\(text)")
    #expect(text.containsWhole(#"workq_attempts_total{\#(labels)} 3"#), "\(text)")
    #expect(text.containsWhole(#"workq_run_seconds_bucket{\#(labels),le="+Inf"} 3"#), "\(text)")
    #expect(text.containsWhole(#"workq_run_seconds_count{\#(labels)} 3"#), "\(text)")
    #expect(text.containsWhole(#"workq_connected{\#(labels)} 0"#), "\(text)")
    let update = try #require(text.firstMatch(of: /workq_last_update_timestamp_seconds\{.*\} (\d+)/)).1
    #expect((stopTime...time(nil)).contains(Int(update) ?? 0))
    let checked = try Program(
      "\(TestEnvironment.repository)/.build/prometheus/usr/bin/promtool", ["check", "metrics"]
    ).run(input: Array(text.utf8))
    #expect(checked.status == 0, "\(checked.output)\(checked.error)")
    #expect(checked.error == "")
  }

  @Test func `writes metrics through a link, and starts no task when it cannot write them`() throws {
    let directory = try ScratchDirectory()
    let file = "\(directory.path)/file"
    let link = "\(file)-link"
    let device = "\(file)-device"
    try Data().write(to: URL(fileURLWithPath: file))
    try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: file)
    try #require(mkfifo(device, 0o600) == 0)
    let linked = try worker(emptyQueue(), ["--metrics", link, "--drain"], script: "true").run()
    #expect(linked.status == 0, "\(linked.error)")
    try expect(FileManager.default.destinationOfSymbolicLink(atPath: link), equals: file)
    let text = try String(contentsOfFile: file, encoding: .utf8)
    #expect(text.contains("workq_tasks_total"))
    try publish(["a"], to: queue)
    let wrong = [
      (device, "it is not a regular file"),
      ("/nonexistent/x.prom", "cannot write metrics to '/nonexistent/x.prom"),
    ]
    for (path, reason) in wrong {
      let refused = try worker(queue, ["--metrics", path, "--drain"], script: "true").run()
      #expect(refused.status == 73)
      #expect(refused.error.contains(reason), "\(refused.error)")
    }
    try expectWaiting(in: queue, equals: 1)
  }
}
