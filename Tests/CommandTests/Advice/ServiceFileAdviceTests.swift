import TestSupport
import Testing

@testable import workq

/// Comments and shell syntax in the variables of a service's file.
@Suite(.units) struct ServiceFileAdviceTests {
  private func words(_ value: String) -> [String] { ServiceWord.split(Array(value.utf8)).map(\.text) }

  private func slip(_ options: String, arguments: [String]? = nil) -> Slip? {
    ServiceFileAdvice.slip(
      inOptions: Array(options.utf8),
      arguments: arguments ?? ["work", "--grace", "280s"] + words(options) + ["--", "./job"],
      of: Work.subcommand)
  }

  private func warning(_ command: String) -> String? {
    ServiceFileAdvice.warning(aboutCommand: Array(command.utf8), command: words(command))
  }

  @Test(arguments: [
    (" a \t b ", ["a", "b"]), (#"'a b'c "d'" ''"#, ["a bc", "d'", ""]),
    (#"a\ b '\c' d\"#, ["a b", "c", "d"]),
    ("don't stop", ["dont stop"]), ("", []),
  ])
  func `splits a value as systemd does`(value: String, expected: [String]) {
    #expect(words(value) == expected)
  }

  @Test(arguments: [
    "--argument # --jobs 4", "# note", "mail # don't change", "--argument #--verbose", "--shell ## --no-such",
  ])
  func `a comment after the options is fatal`(options: String) {
    #expect(slip(options)?.isFatal == true)
  }

  @Test(arguments: ["#general", "##chan", "#_x"])
  func `a comment that can be the name of a queue is only a warning`(queue: String) {
    #expect(slip("--argument \(queue)")?.isFatal == false)
  }

  @Test(arguments: ["'#general'", "\"#\"", "\\#", "-q #general", "--then #done --also #", "c#", ""])
  func `a quoted word and the value of an option are no comment`(options: String) {
    #expect(slip(options) == nil)
  }

  @Test(arguments: [
    ("./job # note", "#"), ("./job #note", "#..."), ("./job >> log 2>&1", ">>"), ("./job 2>&1", "2>&..."),
    ("./job {} && rm {}", "&&"), ("./job || true", "||"), ("./job | tee log", "|"), ("./job |& cat", "|&"),
    ("./job ; rm a", ";"), ("./job &", "&"), ("./job &>log", "&>..."), ("./job <in", "<..."),
    ("./job >'my log'", ">..."), ("cut -d '|' -f 2 >out", ">..."),
  ])
  func `names the first word of a command that only a shell would interpret`(command: String, word: String) {
    #expect(warning(command)?.hasPrefix("WORKQ_COMMAND: the command gets '\(word)' as an argument") == true)
  }

  @Test(arguments: [
    "cut -d '|' -f 2", "cut -d| -f2", "sort -t; -k2", "sh -c 'a && b >log # note'", "grep -v \"#\"",
    "convert {} -resize 800x600> out.png", "convert {} -resize 800> out.png", "convert -fill '#fff' a b",
    "curl https://example.org/?a=1&b=2#top", "find . ( -name a -o -name b ) -exec rm {} ';'",
    "grep -E a|b", "sed -e s/a/b/;s/c/d/", #"tr \| ,"#, "mail -r '<a@example.org>' b", "echo '&'& &'&' 2 ->",
  ])
  func `a right command gets no warning`(command: String) {
    #expect(warning(command) == nil)
  }

  @Test func `a nested worker ignores the variables that it has inherited`() {
    #expect(slip("--argument #general", arguments: ["work", "#general", "--", "./job"]) == nil)
    let outerCommand = Array("./job | x".utf8)
    #expect(ServiceFileAdvice.warning(aboutCommand: outerCommand, command: ["cut", "-d", "|"]) == nil)
  }

  @Test(arguments: [
    ("mail # note", true), ("mail #note", true), ("mail# note", true), ("#general", false), ("c#", false),
    ("my mail", false),
  ])
  func `warns of a comment in the name of the queue`(name: String, isComment: Bool) {
    #expect((ServiceFileAdvice.warning(aboutQueue: name) != nil) == isComment)
  }
}
