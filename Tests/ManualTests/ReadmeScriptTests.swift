import TestSupport
import Testing

/// Runs the README's lines for scripts, which may merge only if the whole list is done.
@Suite(.live) struct ReadmeScriptTests {
  @Test(arguments: [false, true], ["done", "retried", "parked"])
  func `a script merges only if all tasks are done`(hasOtherWorker: Bool, outcome: String) throws {
    let lines = try #require(Example.shown(marked: "script").first).lines.filter { !$0.hasPrefix("#") }
    try #require(lines.count == 2)
    // The default delay of a retry is ten seconds.
    let delay = "--retry-delay 10ms"
    let worker = "workq work parts \(delay) -I -- ./convert {} & worker=$!"
    let preparation = #"""
      printf '%s\n' first \#(outcome) last >list
      cat >convert <<'END'
      #!/bin/sh
      test "$1" != parked || exit 65
      test "$1" != retried || test "$WORKQ_ATTEMPT" = 2 || exit 1
      touch "$1.out"
      END
      printf '#!/bin/sh\nls *.out | wc -l\n' >merge
      chmod +x convert merge
      \#(hasOtherWorker ? worker : "")
      set +e
      """#
    let commands =
      hasOtherWorker
      ? [lines[1], "kill $worker"] : [lines[0].replacing("--drain", with: "--drain \(delay)")]
    let example = Example(place: "", preparation: preparation, steps: commands.map { .init(command: $0) })
    let host = try VirtualHost.take()
    let (_, outputs) = try example.run(at: host.url)
    try host.giveBack()
    #expect(outputs[0].stdout == (outcome == "parked" ? [] : ["3"]), "\(outputs)")
    #expect(outputs[0].stderr.joined().contains("parked") == (outcome == "parked"), "\(outputs)")
  }
}
