import TestSupport
import Testing
import WorkQueue

@testable import workq

/// Which scripts show by their code that they leave their work in the background.
@Suite(.units) struct BackgroundAdviceTests {
  private func syntax(_ words: [String], task: String = "x") throws -> BackgroundSyntax? {
    BackgroundAdvice.syntax(
      forTask: Array(task.utf8), settings: try CommandLines.settings(["work"] + words))
  }

  @Test(arguments: [
    "job &", "a | b &", "a && b & # note\n", "for n in 1 2; do job & done",
    "for n in 1 2; do\n job &\ndone >log 2>&1\n",
    "{ a; b; } &", "(job &)", "if a; then job & fi", "main() { a; job & }; main", "job &>log &",
    "job > >(tee log) &",
    "job &\nunused() { a; }",
  ])
  func `a script that ends in the background is recognised`(script: String) throws {
    try expect(syntax(["--", "bash", "-c", script]), equals: .finalAmpersand)
  }

  @Test(
    arguments: [
      "Xvfb & work", "job & wait", "for n in 1 2; do job & done; wait", "work 2>&1", "a && b", "echo 'job &'",
      "start() { Xvfb & }; start; work", "work # &", "a |& b", "pid=$(helper & echo $!)", "Xvfb &>log & work",
      "Xvfb &>log | logger &\nwork", "{ Xvfb &>log; } & work", "a &>log &&\n b & work",
      "cat <<END\njob &\nEND",
      "f() { f; }; f", "",
    ], ["sh", "bash"])
  func `a process that is started before the end may be a helper`(script: String, shell: String) throws {
    try expect(syntax(["--", shell, "-c", script]), equals: nil)
  }

  @Test(arguments: [
    "job &>log", "job &>>log; echo done", "for n in 1; do job; done &>log", "a &>log\nb & wait",
  ])
  func `only sh and dash take '&>' for the background`(script: String) throws {
    for found in [
      try syntax(["--", "sh", "-c", script]), try syntax(["--", "/bin/dash", "-c", script]),
      try syntax(["--shell"], task: script),
    ] {
      #expect(found == .ampersandRedirection)
    }
    try expect(syntax(["--", "bash", "-c", script]), equals: nil)
  }

  @Test func `finds the shell in the first line of a file, and reads no other language`() throws {
    for (shell, isFound) in [("/usr/bin/env sh", true), ("/bin/bash", false), ("/usr/bin/perl", false)] {
      let file = try TemporaryFile(executable: "#!\(shell)\njob &>log\n")
      try expect(syntax(["--", file.path]) != nil, equals: isFound)
    }
  }
}
