import TestSupport
import Testing

@testable import workq

/// Which scripts have left their work in the background, and which only a helper, once a process was killed.
@Suite(.units) struct BackgroundAdviceTests {
  private func reason(_ words: [String], task: String = "x") throws -> String? {
    BackgroundAdvice.undoneReason(
      ofTask: Array(task.utf8), settings: try CommandLines.settings(["work"] + words))
  }

  @Test(arguments: [
    "job &", "a | b &", "a && b & # note\n", "for n in 1 2; do job & done",
    "for n in 1 2; do\n job &\ndone >log 2>&1\n",
    "{ a; b; } &", "(job &)", "if a; then job & fi", "main() { a; job & }; main", "job &>log &",
    "job > >(tee log) &",
    "job &\nunused() { a; }",
  ])
  func `a script that ends in the background needs 'wait'`(script: String) throws {
    let reason = try #require(try reason(["--", "bash", "-c", script]))
    #expect(reason.contains("end the script with 'wait'"))
  }

  @Test(
    arguments: [
      "Xvfb & work", "job & wait", "for n in 1 2; do job & done; wait", "work 2>&1", "a && b", "echo 'job &'",
      "start() { Xvfb & }; start; work", "work # &", "a |& b", "pid=$(helper & echo $!)", "Xvfb &>log & work",
      "Xvfb &>log | logger &\nwork", "{ Xvfb &>log; } & work", "a &>log &&\n b & work",
      "cat <<END\njob &\nEND",
      "f() { f; }; f", "",
    ], ["sh", "bash"])
  func `a helper before the work is no reason to park`(script: String, shell: String) throws {
    try expect(reason(["--", shell, "-c", script]), equals: nil)
  }

  @Test(arguments: [
    "job &>log", "job &>>log; echo done", "for n in 1; do job; done &>log", "a &>log\nb & wait",
  ])
  func `only sh and dash take '&>' for the background`(script: String) throws {
    for reason in [
      try reason(["--", "sh", "-c", script]), try reason(["--", "/bin/dash", "-c", script]),
      try reason(["--shell"], task: script),
    ] {
      #expect(reason?.contains("write '>log 2>&1'") == true)
    }
    try expect(reason(["--", "bash", "-c", script]), equals: nil)
  }

  @Test func `finds the shell in the first line of a file, and reads no other language`() throws {
    for (shell, isParked) in [("/usr/bin/env sh", true), ("/bin/bash", false), ("/usr/bin/perl", false)] {
      let file = try TemporaryFile(executable: "#!\(shell)\njob &>log\n")
      try expect(reason(["--", file.path]) != nil, equals: isParked)
    }
  }
}
