import Foundation
import TestSupport
import Testing

/// Tests that a beginner's typical command lines either do what was meant or explain what they did.
@Suite(.live) struct BeginnerMistakeTests {
  private let queue = freshQueue("habit")

  private func publish(_ arguments: String..., input: String? = nil) throws -> Program.Result {
    try Program.workq(["publish", "-q", queue] + arguments).run(input: input.map { Array($0.utf8) })
  }

  /// Returns what a command prints at a terminal, without colours.
  private func seen(_ arguments: [String]) throws -> String {
    try Program.workq(arguments).inTerminal().run().output.replacing(/\u{1b}\[[0-9;]*[mJ]/, with: "")
  }

  /// Runs a script in a new directory: $0 is workq, and $1 the queue.
  private func inDirectory(_ script: String, _ more: String...) throws -> Program.Result {
    let start = #"dir=$(mktemp -d) && cd "$dir" && trap 'cd / && rm -r "$dir"' EXIT && "#
    var program = shell(start + script, queue)
    program.arguments += more
    return try program.run()
  }

  // MARK: Publishing

  @Test func `a dash alone is stdin, and a word after two dashes`() throws {
    try expect(publish("-", input: "data").status, equals: 0)
    try expect(publish("--", "-", input: "data").status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["data", "-"])
  }

  @Test(arguments: [
    ("tar -czf x", "unknown option '-c' (if this is part of the task, put -- before the task)"),
    ("'- milk'", "unknown option '- ' (if this is part of the task, put -- before the task)"),
    // Here, -h and -V must not be taken as requests for the help or the version.
    ("df -h", "put -- before the task"), ("sort -V", "put -- before the task"),
    ("-hello", "put -- before the task"),
    ("-f *.eml", "(put -f before each file: -f b.eml)"),
    ("-l tasks.txt", "put -f before each file: -f tasks.txt)"),
    ("-l *.eml", #"(for one task per name: printf '%s\n' a.eml … | workq …;"#),
  ])
  func `publish refuses an option that it does not know, and says how a task has it`(
    arguments: String, advice: String
  ) throws {
    let result = try inDirectory(#"touch a.eml b.eml tasks.txt; "$0" publish -q "$1" \#(arguments)"#)
    #expect(result.status == 64)
    #expect(result.error.contains(advice), "\(result.error)")
  }

  @Test(arguments: [
    (["--max-time", "0", "--", "cat"], "--max-time 0 ends the worker before its first task"),
    (["--", "true"], "the command may have ignored its task"),
  ])
  func `work says at a terminal what its command may not mean`(options: [String], note: String) throws {
    try TestSupport.publish(["task"], to: queue)
    let text = try seen(["work", "-q", queue, "--drain"] + options)
    #expect(text.contains(note), "\(text)")
  }

  @Test func `publish says at a terminal that a list without --lines is one task`() throws {
    let pipeline = shell(#"seq 3 | "$0" publish -q "$1""#, queue)
    let text = try pipeline.inTerminal().run().output
    #expect(text.contains("publishing 3 lines as one task"), "\(text)")
    try expect(pipeline.succeed().error, equals: "")
  }

  @Test func `publish says at a terminal which words of a task it took for options`() throws {
    let text = try seen(["publish", "grep", "-q", queue, "file"])
    #expect(text.contains("-q is an option of workq, not of the task"), "\(text)")
    #expect(text.contains(" [x] Sent 'grep file' to \(queue)"), "\(text)")
    try expect(Program.workq("publish", "grep", "-q", queue, "file").succeed().error, equals: "")
  }

  @Test(arguments: [["--type", "full"], ["--quiet"]])
  func `publish --quote names an option that it took from the task, also in a log`(option: [String]) throws {
    let result = try Program.workq(["publish", "-q", queue, "--quote", "./backup"] + option).succeed()
    #expect(result.error.contains("\(option[0]) is an option of workq, not of the task"), "\(result.error)")
    try expect(publish("--quiet", "--quote", "./backup", "--type", "full").error, equals: "")
  }

  @Test func `publish says that a number after --wait is not the task, and refuses if there is no other`()
    throws
  {
    let refused = try publish("--wait", "101")
    #expect(refused.status == 64)
    #expect(refused.error.contains("no task given: 101 after --wait is a time limit"), "\(refused.error)")
    let running = try worker(queue, ["--count", "1"], script: "cat").start()
    let result = try publish("--wait", "101", input: "102")
    #expect(result.status == 0)
    #expect(result.error.contains("101 after --wait is a time limit in seconds, and"), "\(result.error)")
    try expect(running.end().output, equals: "102")
  }

  @Test func `a queue can stand in front of the command`() throws {
    try TestSupport.publish(["task"], to: queue)
    let result = try Program.workq("work", queue, "--drain", "--", "cat").run()
    #expect(result.output == "task")
    let refused = try Program.workq("work", queue).run()
    #expect(refused.status == 64)
  }

  @Test func `who forgets -I loses no task`() throws {
    try TestSupport.publish(["a", "b"], to: queue)
    let result = try Program.workq("work", queue, "--drain", "--", "rm", "-f", "{}").inTerminal().run()
    #expect(result.status == 64)
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: [
    (#"ls | "$0" publish -q "$1" --null"#, "publishing 2 lines as one task"),
    (#""$0" publish -q "$1" *"#, "publishing 2 file names as one task"),
    (#"find . -type f -print0 | "$0" publish -q "$1" -l"#, "NUL bytes as one task"),
    (#"printf 'a\n\nb\n' | "$0" publish -q "$1" -l"#, "record 2 is empty"),
    (#"cd "$OLDPWD"; "$0" publish "$1" x"#, "to task_queue"),
    (#"(sleep 3) | "$0" publish -q "$1""#, "reading the task from stdin"),
  ])
  func `publish says at a terminal what its input may not mean`(script: String, note: String) throws {
    let start = #"dir=$(mktemp -d) && cd "$dir" && touch a b && trap 'cd / && rm -r "$dir"' EXIT && "#
    let text = try shell(start + script, queue).inTerminal().run().output
    #expect(text.contains(note), "\(text)")
  }

  @Test func `a list in two encodings sends the lines that can be read`() throws {
    let list = #"{ printf 'one\ntwo\n'; printf 'three\r\nfour\r\n' | iconv -t UTF-16LE; } >list; "#
    let result = try inDirectory(list + #""$0" publish -q "$1" -l -f list"#)
    #expect(result.status == 3)
    #expect(result.error.contains("UTF-16 text among other lines"), "\(result.error)")
    try expect(drain(queue).map(\.text), equals: ["one", "two"])
  }

  @Test func `a line that another program adds to a list in UTF-16 is no task in Chinese`() throws {
    let list = #"{ printf '\377\376'; printf 'one\n上\n' | iconv -t UTF-16LE; echo four.jpg; } >list; "#
    let result = try inDirectory(list + #""$0" publish -q "$1" -l -f list"#)
    #expect(result.status == 66)
    #expect(result.error.contains("only its beginning is UTF-16"), "\(result.error)")
    try expect(exists(queue), equals: false)
  }

  @Test func `a word with a blank stays one word for a shell`() throws {
    let words = ["--", "printf", "%s.", "old photos"]
    let text = try seen(["publish", "-q", queue] + words)
    #expect(text.contains("would split 'old photos' in this task"), "\(text)")
    let quoted = try seen(["publish", "-q", queue, "--quote"] + words + ["it's", ""])
    #expect(!quoted.contains("--quote"), "\(quoted)")
    let result = try Program.workq("work", queue, "--drain", "--shell").run()
    #expect(result.output == "old.photos.old photos.it's..", "\(result.error)")
  }

  /// The shell stops a job that reads the terminal in the background.
  @Test func `a job that waits for the terminal can be ended`() throws {
    let script =
      #"set -m; "$0" publish -q "$1" -l & until grep -q " T " /proc/$!/stat; do sleep 0.1; done; kill %1; wait"#
    let job = try shell(script, queue).inTerminal().start(input: Array("line\n".utf8))
    // The job also gets SIGHUP when its shell exits, and ThreadSanitizer runs the two handlers in the other order.
    try job.waitForOutput(TestEnvironment.isSanitized ? "stopped by SIG" : "stopped by SIGTERM")
  }

  @Test func `an empty task does not make a command remove the directory above`() throws {
    try TestSupport.publish(["", "a"], to: queue)
    let work =
      #"mkdir data; touch data/a data/b; "$0" work "$1" --drain --max-attempts 1 -I -- rm -r data/{}; ls data"#
    let result = try inDirectory(work)
    #expect(result.output == "b\n", "\(result.error)")
    #expect(result.error.contains("the task is not a file name"), "\(result.error)")
  }

  @Test func `an empty line is an empty list`() throws {
    let result = try publish("-l", "--quiet", input: "\n")
    #expect(result.status == 0)
    #expect(result.error == "")
    try expectEmpty(queue)
  }

  @Test func `a new queue is named, and that --queue takes no list or only one name`() throws {
    let list = try Program.workq("publish", "-q", "\(queue),low", "x").run()
    try expect(
      list.error,
      equals: "workq: \(Broker.shared.reportOfNewQueue("\(queue),low")); "
        + "--queue accepts only one name (to add other queues, use 'work --also')\n")
    let text = try seen(["publish", "-q", "high", "-q", queue, "x"])
    #expect(text.contains("--queue was given twice; using the last one, '\(queue)'"), "\(text)")
  }

  @Test func `a worker with two of --queue names --also in its log`() throws {
    try Program.workq("declare", queue).succeed()
    let log = try Program.workq("work", "-q", "high", "-q", queue, "--drain", "--", "cat").succeed().error
    #expect(log.contains("'\(queue)' (to serve each queue: -q high --also \(queue))"), "\(log)")
  }

  @Test func `publish says that a priority has no effect in the queue that it creates`() throws {
    let publish = Program.workq("publish", "-q", queue, "--priority", "9", "x").creatingClassicQueues()
    let result = try publish.succeed()
    let advice = "workq declare --type classic --max-priority 10 --recreate \(queue)"
    #expect(result.error.contains(advice), "\(result.error)")
    try expect(publish.succeed().error, equals: "")
  }

  @Test(arguments: ["q", "-q"])
  func `the advice on priorities keeps the tasks of a classic queue, and gives it priorities`(name: String)
    throws
  {
    let host = try OwnVirtualHost()
    let publish = "WORKQ_QUEUE_TYPE=classic workq publish --queue=\(name)"
    let note = try host.sh("seq 100 | \(publish) --lines --priority 3").error
    let arguments = try #require(note.firstMatch(of: #/: workq declare ([^)]*)\)/#), "\(note)").1
    try host.sh("workq declare --force \(arguments); \(publish) --priority 9 urgent")
    let tasks = try host.sh("workq work --queue=\(name) --drain --argument -- echo").outputLines
    #expect(tasks == ["urgent"] + (1...100).map(String.init))
  }

  @Test(.everyVersion)
  func `the note on priorities offers a classic queue only if the quorum queue has no priorities`()
    throws
  {
    let note = try OwnVirtualHost().sh("WORKQ_QUEUE_TYPE=quorum workq publish -q q --priority 3 x").error
    #expect(note.contains(/--priority .* 'q'/), "\(note)")
    try expect(note.contains("workq declare"), equals: Broker.shared.version < RabbitMQVersion(4, 0))
  }

  // MARK: Working

  @Test(arguments: [[], ["--batch", "1"]])
  func `a task that is an argument does not answer the command's questions`(options: [String]) throws {
    for (more, stdin) in [([], ""), (["--stdin"], "yes.txt")] {
      try expect(publish("yes.txt").status, equals: 0)
      let work = ["work", "-q", queue, "--drain", "--argument"] + options + more
      let result = try Program.workq(work + ["--", "sh", "-c", "echo \"$1:$(cat)\"", "sh"]).run()
      #expect(result.output == "yes.txt:\(stdin)\n", "\(result.error)")
    }
  }

  @Test func `-I{} replaces the parts of a path`() throws {
    try expect(publish("dir/a.txt").status, equals: 0)
    let parts = ["{}", "small-{/}", "{//}", "{.}", "{/.}"]
    let result = try Program.workq(["work", "-q", queue, "--drain", "-I{}", "--", "echo"] + parts).run()
    #expect(result.output == "dir/a.txt small-a.txt dir dir/a a\n", "\(result.error)")
  }

  @Test func `a worker says at a terminal that it leaves {} as it is, but not to a command that has its own`()
    throws
  {
    let work = ["work", "-q", queue, "--drain", "--"]
    let note = "the command gets '{}' as it is (to replace {} with the task, add -I"
    try #expect(seen(work + ["rm", "-f", "{}"]).contains(note))
    try #expect(!seen(work + ["xargs", "-I{}", "echo", "{}"]).contains(note))
  }

  @Test(arguments: [([], true), (["sh"], false)])
  func `a worker says at a terminal that a shell has the task as $0`(rest: [String], isTold: Bool) throws {
    let work = ["work", "-q", queue, "--drain", "--argument", "--", "sh", "-c", "echo \"$1\""] + rest
    try #expect(seen(work).contains("the code gets the task as $0") == isTold)
  }

  @Test func `an option for a command is refused without one`() throws {
    let refused = try Program.workq("work", "--drain", "--timeout", "5m").run()
    #expect(refused.status == 64)
    #expect(refused.error.contains("--timeout needs a command, after '--'"), "\(refused.error)")
  }

  @Test func `failed names the tasks that have left no failed queue behind them, and wait`() throws {
    try expect(publish("x").status, equals: 0)
    let options = ["--count", "1", "--retry-delay", "100ms"]
    try expect(worker(queue, options, script: "exit 1").run().status, equals: 0)
    try waitUntil("the retry is due") { try waiting(in: queue) == 1 }
    let failed = try Program.workq("failed", queue).run()
    #expect(
      failed.error.contains("'\(queue)' has no worker, and 1 task waiting, perhaps for a retry"),
      "\(failed.error)")
  }

  @Test func `--max-failures stops a worker after this number of failed attempts`() throws {
    try expect(publish("-l", input: "1\n2\n3\n4\n5\n").status, equals: 0)
    let result = try worker(queue, ["--max-failures", "2"], script: "read t; [ $t = 1 ]").run()
    #expect(result.status == 1)
    #expect(result.error.containsWhole("2 attempts failed (--max-failures)"), "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: [
    (#"#!/bin/sh\r\n"#, "its first line ends with CR LF"),
    (#"#!/opt/none\n"#, "its first line names '/opt/none'"),
    ("", "looked in /"),
  ])
  func `a command that cannot be run is explained`(text: String, reason: String) throws {
    try expect(publish("x").status, equals: 0)
    let script = #"[ -z "$2" ] || { printf "$2" >run; chmod +x run; }; "$0" work -q "$1" --drain -- ./run"#
    let result = try inDirectory(script, text)
    #expect(result.status == 78)
    #expect(result.error.contains(reason), "\(result.error)")
  }

  @Test func `retry --delay without --now names the recipe for postponing`() throws {
    let result = try Program.workq("retry", queue, "--delay", "1h").run()
    #expect(result.status == 64)
    #expect(result.error.contains("--delay needs --now"))
    #expect(result.error.contains("'Postpone one task'"))
  }
}
