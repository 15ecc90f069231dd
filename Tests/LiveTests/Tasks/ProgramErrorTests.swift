import Foundation
import TestSupport
import Testing

/// Lets common programs fail, and reads their errors with `failed`; `ClosingRemarkTests` has recorded output of each.
@Suite(.live) struct ProgramErrorTests {
  struct Failure: CustomTestStringConvertible {
    let program: String
    let script: String
    /// A part of the line that gives the reason.
    let reason: String

    var testDescription: String { script }
    var isInstalled: Bool { FileManager.default.isExecutableFile(atPath: "/usr/bin/\(program)") }
  }

  /// psql is missing, because its errors need a server.
  private static let failures = [
    Failure(program: "tar", script: "tar cf a.tar missing", reason: "missing: Cannot stat"),
    Failure(program: "tar", script: "echo text >a.tgz; tar xzf a.tgz", reason: "not in gzip format"),
    Failure(program: "rsync", script: "rsync missing copy", reason: "No such file or directory"),
    Failure(program: "cp", script: "cp --colour", reason: "--colour"),
    Failure(program: "git", script: "git ls-remote ./missing", reason: "fatal: "),
    Failure(
      program: "git",
      script: """
        git init -q; echo 1 >f; git add f; git -c user.name=a -c user.email=a@example.org commit -qm 1
        git tag first; git switch -q --orphan empty; echo 2 >f; git checkout first
        """, reason: "error: The following untracked"),
    Failure(
      program: "php", script: #"php -n -d log_errors=1 -r "throw new Exception(\"no width\");""#,
      reason: "Uncaught Exception: no width"),
    Failure(program: "perl", script: #"perl -e "use No::Such""#, reason: "Can't locate No/Such.pm"),
  ]

  @Test(arguments: failures.filter(\.isInstalled))
  func `failed shows the error of a program instead of its closing remark`(failure: Failure) throws {
    let queue = freshQueue()
    let directory = try ScratchDirectory()
    try publish(["task"], to: queue)
    // The developer's own settings of git must not apply.
    let script = "cd '\(directory.path)' || exit; export HOME=$PWD LC_ALL=C; \(failure.script)"
    try expect(worker(queue, ["--drain", "--max-attempts", "1"], script: script).run().status, equals: 1)
    let output = try Program.workq("failed", queue, "--json").succeed().outputBytes
    let group = try #require(try JSONSerialization.jsonObject(with: Data(output)) as? [String: Any])
    let line = try #require((group["sample"] as? [String: Any])?["error_line"] as? String)
    #expect(line.contains(failure.reason))
  }

  @Test(arguments: ["classic", "quorum"])
  func `different errors of tar are different samples`(type: String) throws {
    let result = try OwnVirtualHost().sh(
      """
      workq declare q --type \(type); printf 'a\\nb\\nfile/c\\n' | workq publish --lines -q q; touch file
      workq work q --drain --max-attempts 1 -I -- tar cf out.tar {} || workq failed q
      """)
    #expect(
      result.outputLines.suffix(2) == [
        "    2    'b': tar: b: Cannot stat: No such file or directory",
        "    1    'file/c': tar: file/c: Cannot stat: Not a directory",
      ])
  }
}
