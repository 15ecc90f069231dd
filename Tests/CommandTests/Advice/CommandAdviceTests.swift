import Foundation
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

/// Which commands of a worker would succeed without seeing their task, judged by their text.
@Suite(.units) struct CommandAdviceTests {
  private func advice(_ options: [String], _ command: [String]) throws -> CommandAdvice {
    CommandAdvice(try CommandLines.settings(["work"] + options + ["--"] + command))
  }

  private func reason(_ options: [String], _ command: [String]) throws -> String? {
    try advice(options, command).reasonForLoss
  }

  private func expectReason(_ options: [String], _ command: [String], contains part: String) throws {
    let reason = try reason(options, command)
    #expect(reason?.contains(part) == true, "\(command): \(reason ?? "no warning")")
  }

  @Test(arguments: [
    "gzip $1", "echo ${1%.txt}", #"[ -f "$1" ] && gzip "$1""#, #"while read -r x; do echo $x; done <"$1""#,
    #"x="$(basename "$1")"; echo $x"#, "x=`basename $1`", #"main() { gzip "$1"; }; main "$@""#,
    "cat <<END\nit's\nEND\nrm -f $1", #"ls "$1" | while read -r x; do echo $x; done"#,
    #"echo "$@"; gzip "$1""#,
    #"exec 2> >(while read -r x; do logger "$x"; done); gzip "$1""#,
  ])
  func `a script that needs an argument which it does not get is refused`(script: String) throws {
    try expectReason([], ["sh", "-c", script], contains: "the script uses $1, but the task is on its stdin")
  }

  @Test(arguments: [
    (["sh", "-c", #"for f in "$@"; do gzip "$f"; done"#], "$@"), (["sh", "-c", "cp $* out"], "$*"),
    (["sh", "-c", "for f; do gzip $f; done"], "$@"),
    (["sh", "-c", #"main() { gzip "$@"; }; main "$@""#], "$@"),
    (["python3", "-c", "import sys; print(sys.argv[1:])"], "sys.argv"),
    (["python3", "-c", "import sys; len(sys.argv) > 1 and print(sys.argv[1])"], "sys.argv"),
    (["perl", "-e", "unlink @ARGV"], "@ARGV"),
  ])
  func `a script that takes whatever arguments there are is judged by its run`(
    command: [String], arguments: String
  )
    throws
  {
    try expect(reason([], command), equals: nil)
    let reason = try #require(try advice([], command).unreadStdinReason)
    #expect(reason.contains("the script uses \(arguments), and has not read the task"))
    #expect(reason.contains("it has succeeded, so a retry repeats its work"))
    #expect(reason.contains("use --argument --stdin"))
    for option in ["--stdin", "--argument", "--resident"] {
      try expect(advice([option], command).unreadStdinReason, equals: nil)
    }
  }

  @Test(arguments: [
    "cat", #"f() { echo "$1"; }; f hi"#, "function f {\n echo $1\n}\nf hi", "awk '{print $1}'",
    #"x="$(awk '{print $1}')"; echo $x"#, "echo ${1:-none}", "[ $# -gt 0 ] && echo $1",
    #"read -r task; echo "$task$1""#, #"x=$(cat); main "$@""#, "cat # not $1", #"echo \$1"#,
    #"exec gzip -cd "$@""#, #"main() { jq .; }; main "$@""#, "set -- a b; echo $1",
    "awk -f - data <<'END'\n{ print $1 }\nEND", "for ((i = 0; i < 3; i++)); do date; done",
    "ls | while read -r x; do echo $x; done", "ls |\n { date; while read x; do :; done; }",
    #"while read -r x || [ -n "$x" ]; do echo $x; done"#, "while sleep 1; do date; done",
    "while read x; do :; done <list", "while read x; do :; done 2>&1 < <(ls)",
    "while read -u 3 x; do :; done 3<list", "exec <list; while read x; do :; done",
    "f() { while read x; do :; done; }; ls | f", "echo 'while read x'", "echo {} >empty.json",
    "find . -exec rm {} +", #"if [ "$1" = -v ]; then set -x; fi; tr a-z A-Z"#,
    "while read -rn1 c; do :; done", "read x; echo $x", "set -e; read x || true", "set -e; read x <list",
    #"set -e; read x || [ -n "$x" ]"#, "set -e; set +e; read x; date", "set -e; mapfile x",
    "set -e; read head; cat", "read x; set -e; date", "set -- -name; read x; date",
    "set -uo pipefail; read x; date", "set -e; if ! read -r x; then :; fi; echo $x",
    #"set -e; if ! read x && [ -z "$x" ]; then exit; fi"#, "set -e; ! read x; echo $x",
    "set -e; x=$(read -r line; echo $line)", "set -e; if [ -t 0 ]; then read -r answer; fi; date",
    "set -e; test -t 0 && read -r answer; date", "exec 2> >(while read x; do :; done); cat",
    "log() { while read x; do :; done; }; sort > >(log) 2> >(log)", "tee >(while read x; do :; done)",
    #"cp /proc/self/fd/0 "out$1""#, #"if [ -n "$1" ]; then f=$1; else f=/dev/stdin; fi; sort "$f""#,
  ])
  func `a script that can find its task, or needs none, is left alone`(script: String) throws {
    let advice = try advice([], ["bash", "-c", script])
    #expect(advice.reasonForLoss == nil)
    #expect(advice.newlineRequirement == nil)
    #expect(advice.unreadStdinReason == nil)
  }

  @Test(arguments: [
    "while read -r x; do echo $x; done", "while IFS= read -r x; do\n echo $x\ndone",
    "cat | while read x; do :; done", #"while read x; do :; done <"${1:-/dev/stdin}""#,
    "while read x; do while read y; do :; done <list; done >log 2>&1",
    #"main() { while read x; do :; done; }; main "$@""#, "while :; do read x || break; done",
    #"while IFS=$(printf '\t') read a b; do :; done"#,
    "while :; do if ! read x; then break; fi; done", "x=$(while read y; do echo $y; done)",
    "while read x; do :; done > >(tee log)", "sort <(while read x; do echo $x; done)",
    "while read x; do for try in 1 2; do curl $x && break; done; done",
    "main() { while read x; do gzip $x || return 1; done; }; main",
    "until ping; do a && break; done; while read x; do :; done",
  ])
  func `a loop that reads lines from stdin would skip a task without a newline`(script: String) throws {
    let command = ["bash", "-c", script]
    try expect(reason([], command), equals: nil)
    let appending = Command.Options.NewlineRequirement(coversAllLines: true, remedy: .append)
    for options in [[], ["--stdin"], ["--argument", "--stdin"]] {
      try expect(advice(options, command + ["bash"]).newlineRequirement, equals: appending)
    }
    for option in ["--argument", "--resident"] {
      try expect(advice([option], command + ["bash"]).newlineRequirement, equals: nil)
    }
  }

  @Test(arguments: [
    "while read -r -d '' x; do :; done", "while IFS= read -rd, x; do :; done", "set -e; read -d '' x",
    #"while read -r h && [ -n "$h" ]; do :; done; od"#, #"while read h; do [ -z "$h" ] && exec od; done"#,
    #"header() { while read h; do [ -z "$h" ] && return; done; }; header; od"#,
    "log() { if [ $# = 0 ]; then while read x; do :; done; fi; }; log start; cat >file",
    #"while read x; do [ -z "$x" ] && break; done; cat"#, "while :; do read x || break; a || break; done",
    "while read x; do for i in 1 2; do break 2; done; done",
    "while read x; do case $x in '') break ;; esac; done",
  ])
  func `a task without a newline is parked where appending one could be wrong`(script: String) throws {
    let command = ["bash", "-c", script]
    let requirement = try #require(try advice([], command).newlineRequirement)
    #expect(requirement.remedy != .append)
    try expect(advice(["--stdin"], command).newlineRequirement, equals: nil)
  }

  @Test(arguments: [
    ("-c", "set -eu; IFS=, read -r a b"), ("-ec", "read x; date"), ("-c", "set -o errexit; read x"),
    ("-c", "read x || exit 0"), ("-c", "read x || { echo no; exit 1; }"), ("-c", "read x && date"),
    ("-c", "if read x; then date; fi"), ("-c", "die() { exit 1; }; read x || die"),
    ("-c", "[ -t 1 ] && COLOUR=1; read x || exit 0"), ("-c", "if ! read x; then exit 0; fi"),
    ("-c", "x=$(read line && echo $line)"),
  ])
  func `a single read whose status counts needs a newline`(option: String, script: String) throws {
    let requirement = try #require(try advice([], ["sh", option, script]).newlineRequirement)
    #expect(!requirement.coversAllLines)
    #expect(requirement.remedy == .append)
  }

  @Test func `finds the option -e in the first line of a script`() throws {
    let file = try TemporaryFile("#!/bin/sh -e\nread x\necho $x\n")
    try FileManager.default.setAttributes([.posixPermissions: 0o700], ofItemAtPath: file.path)
    try #expect(advice([], [file.path]).newlineRequirement != nil)
  }

  @Test func `shell code that uses no argument never sees its task`() throws {
    try expectReason(["--argument"], ["sh", "-c", "sha1sum ", "sh"], contains: "uses no argument")
    try expectReason(["-I"], ["sh", "-c", "sha1sum ", "sh", "{}"], contains: "uses no argument")
    try expectReason(["--argument"], ["sh", "-c", "./handler "], contains: "uses no argument")
    try expectReason(["--argument"], ["sh", "-c", "./handler"], contains: "uses no argument")
    try expectReason(["--argument"], ["sh", "-c", "gzip data/", "sh"], contains: "uses no argument")
    try expectReason(["--argument"], ["sh", "-c", "rm -rf /data/"], contains: "uses no argument")
    for code in [
      "echo $0", "echo ${X:-$2}", "echo $WORKQ_MESSAGE_ID", "cat <<END\n$1\nEND", ". ./job",
      "for f; do :; done",
    ] {
      try expect(reason(["--argument"], ["sh", "-c", code, "sh"]), equals: nil)
    }
    try expect(reason(["--argument", "--stdin"], ["sh", "-c", "sha1sum", "sh"]), equals: nil)
    try expect(reason(["--argument"], ["bash", "-c"]), equals: nil)
    try expect(reason(["-I"], ["env", "F={}", "sh", "-c", "echo $F"]), equals: nil)
  }

  @Test(arguments: [#"gzip "$1""#, "gzip ${1:?}", #"[ -f "$1" ] || exit 65; echo ${#1}"#, "f=$1; gzip $f"])
  func `a script that uses only its first argument would do one task of a batch`(script: String) throws {
    let command = ["sh", "-c", script, "sh"]
    try expectReason(["--batch", "5", "--argument"], command, contains: #"for task in "$@""#)
    try expect(reason(["--batch", "1", "--argument"], command), equals: nil)
    try expect(reason(["--batch", "5", "--argument", "--stdin"], command), equals: nil)
  }

  @Test(arguments: [
    #"while [ -n "$1" ]; do gzip "$1"; shift; done"#, #"echo "$1"; gzip "$@""#, "echo $1; gzip $*",
    #"cp "${@:2}" "$1""#, "echo $1; for f; do gzip $f; done", "echo $1 $(($# - 1))", "echo $1; . ./job",
    "echo $1; cat <<END\n$@\nEND",
  ])
  func `a script that can reach all its arguments may get a batch`(script: String) throws {
    try expect(reason(["--batch", "5", "--argument"], ["bash", "-c", script, "bash"]), equals: nil)
  }

  @Test func `code that takes its task from $0 would do one task of a batch, too`() throws {
    try expectReason(["--batch", "5", "--argument"], ["sh", "-c", #"gzip "$0""#], contains: "of each batch")
  }

  @Test(arguments: [([], "$1"), (["--batch", "5"], "$@")])
  func `the stop at an unread task shows code that gets all its tasks`(options: [String], arguments: String)
    throws
  {
    let reason = try advice(options, ["sh", "-c", "date"]).reasonForStopAtUnreadTask
    #expect(reason.contains(#"use --argument -- sh -c '... "\#(arguments)"' sh;"#), "\(reason)")
  }

  @Test func `the stop at an unread batch says that the command must handle all its arguments`() throws {
    let reason = try advice(["--batch", "5"], ["flock", "lock", "./job"]).reasonForStopAtUnreadTask
    #expect(reason.contains("handles all its arguments, and not only the first"), "\(reason)")
  }

  @Test func `the advice for a batch on stdin does not lift the refusal of a batch in arguments`() throws {
    try expectReason(
      ["--batch", "5"], ["sh", "-c", #"gzip "$1""#],
      contains: #"use --argument -- sh -c '...' sh, and loop over "$@""#)
  }

  @Test func `a loop that reads stdin gets nothing if the task is an argument`() throws {
    let loop = "while read x; do echo $x; done"
    try expectReason(
      ["--argument"], ["sh", "-c", loop, "sh"], contains: "stdin, which is empty with --argument")
    try expect(reason(["--argument"], ["sh", "-c", "echo $1; " + loop, "sh"]), equals: nil)
  }

  @Test func `knows other languages, and whether the command line has arguments`() throws {
    let code = "import sys; print(sys.argv[1])"
    try expectReason([], ["python3", "-c", code], contains: "uses sys.argv[1]")
    try expectReason([], ["perl", "-e", "unlink $ARGV[0]"], contains: "uses $ARGV[0]")
    try expect(reason([], ["python3", "-c", code, "x"]), equals: nil)
    try expect(reason([], ["python3", "-c", code + "; sys.stdin"]), equals: nil)
    try expect(reason([], ["python3", "-c", code + "; os.read(0, 9)"]), equals: nil)
    try expect(reason([], ["python3", "-c", "import sys; print(sys.argv[0])"]), equals: nil)
    try expect(reason(["--argument"], ["python3", "-c", code]), equals: nil)
    try expect(reason([], ["sh", "-c", "echo $1", "sh", "x"]), equals: nil)
    try expect(reason(["--resident"], ["sh", "-c", "echo $1"]), equals: nil)
  }

  @Test func `finds a script in a file, and behind a program that launches it`() throws {
    let file = try TemporaryFile("gzip $1\n")
    try expectReason([], ["sh", "-e", file.path], contains: "uses $1")
    try expectReason([], ["nice", "-n", "5", "env", "A=b", "bash", file.path], contains: "uses $1")
    try expect(reason([], ["sh", file.path, "a.txt"]), equals: nil)
    try expect(reason([], ["sh", "/dev/stdin"]), equals: nil)
  }

  /// Debian's sensible-pager is a shell script that passes "$@" to a pager, which reads stdin.
  @Test(
    .enabled(
      if: FileManager.default.isExecutableFile(atPath: "/usr/bin/sensible-pager"),
      "sensible-pager is not installed"))
  func `a script that belongs to the system is left alone`() throws {
    try expect(reason([], ["/usr/bin/sensible-pager"]), equals: nil)
    try expect(advice([], ["/usr/bin/sensible-pager"]).unreadStdinReason, equals: nil)
  }

  @Test func `the first word after a shell's code is not an argument`() throws {
    let code = #"echo "$1""#
    try expectReason(["--argument"], ["sh", "-c", code], contains: "(... -c '...' sh)")
    try expectReason(["-I"], ["sh", "-c", code, "{}"], contains: "(... -c '...' sh {})")
    try expect(reason(["--argument"], ["sh", "-c", code, "sh"]), equals: nil)
    try expect(reason(["-I"], ["sh", "-c", code, "sh", "{}"]), equals: nil)
    try expect(reason(["--argument"], ["sh", "-c", #"gzip "$0" "$@""#]), equals: nil)
  }

  @Test func `ffmpeg would read the task as keystrokes, unless stdin is its input`() throws {
    try expectReason([], ["ffmpeg", "-i", "a", "b"], contains: "add -nostdin")
    try expect(reason([], ["ffmpeg", "-nostdin", "-i", "a", "b"]), equals: nil)
    try expect(reason([], ["ffmpeg", "-i", "-", "b"]), equals: nil)
  }

  @Test func `--stdin does not lift a refusal whose cure harms no command`() throws {
    try expectReason(["--stdin"], ["ffmpeg", "-i", "a", "b"], contains: "add -nostdin")
    try expectReason(["--argument", "--stdin"], ["sh", "-c", #"echo "$1""#], contains: "as $0")
  }

  @Test func `a placeholder needs -I, also in a script`() throws {
    try expectReason([], ["rm", "-f", "data/{}"], contains: "the command gets 'data/{}' as it is")
    try expectReason([], ["sh", "-c", "rm -f {}"], contains: "the script gets {} as it is")
  }

  @Test func `the shell parser ends on any text`() {
    let pieces = [
      "(", ")", "$(", "${", "{ ", "} ", "`", "'", "\"", "\\", "<<", "<", ">", "2", "|", "&", ";", "\n", " ",
      "#", "while ", "do ", "done ", "for ", "function ", "f", "read ", "$1", "=",
    ]
    var random = SeededRandom(seed: 5)
    for _ in Fuzz.cases(1000) {
      let text = (0..<20).compactMap { _ in pieces.randomElement(using: &random) }.joined()
      #expect(ShellScript(Array(text.utf8)).commands.count <= text.utf8.count, "\(text)")
    }
    for opening in ["(", "$(", "{ ", "f() ", ">("] {
      #expect(ShellScript(Array(String(repeating: opening, count: 20_000).utf8)).requiredArgument == nil)
    }
  }

  @Test(arguments: [#"java -jar app.jar "$1""#, #"case "$1" in -h) echo usage; exit ;; esac; sendmail -t"#])
  func `the advice keeps the stdin of a script that may read it, and --stdin silences it`(script: String)
    throws
  {
    try expectReason([], ["sh", "-c", script], contains: "use --argument --stdin -- sh -c '...' sh)")
    try expect(reason(["--stdin"], ["sh", "-c", script]), equals: nil)
    try expect(reason(["--argument", "--stdin"], ["sh", "-c", script, "sh"]), equals: nil)
  }

  @Test func `the advice keeps the task away from the stdin of ffmpeg, unless that is its input`() throws {
    try expectReason([], ["sh", "-c", #"ffmpeg -i "$1" out.mp4"#], contains: "use --argument -- sh")
    try expectReason([], ["sh", "-c", #"ffmpeg -i pipe:0 "$1""#], contains: "use --argument --stdin")
  }
}
