import TestSupport
import Testing

@testable import workq

/// Messages about words of a task that workq reads as options, or that a shell would split.
@Suite(.units) struct TaskWordAdviceTests {
  private func settings(_ line: String) throws -> Settings {
    try CommandLines.settings(line.split(separator: " ").map(String.init))
  }

  /// The part of each message that names the options.
  private func subjects(_ messages: [String]) -> [String] {
    messages.map { $0.replacing(#/ of workq, not of the task .*put -- before the task\)/#, with: "") }
  }

  @Test(
    arguments: [
      ("publish --quote ./backup --type full", "--type is an option"),
      ("publish --quote grep -v foo -q jobs", "-v and -q are options"),
      ("publish --quote git log -- file", "-- is an option"),
      ("call --quote ./report --timeout 5", "--timeout is an option"),
      ("publish -q jobs --quote ./backup full", nil), ("publish ./backup full --quote", nil),
      ("publish --quote -- ./backup --type full", nil),
    ] as [(String, String?)])
  func `with --quote, any option after the first word gets a warning`(line: String, subject: String?) throws {
    let settings = try settings(line)
    #expect(subjects(settings.warnings) == (subject.map { [$0] } ?? []))
    #expect(settings.terminalNotes == [])
  }

  @Test func `a --quiet that is taken from a quoted task does not hide its own warning`() throws {
    let taken = try settings("publish --quote ./backup --quiet")
    #expect(subjects(taken.unsuppressedWarnings) == ["--quiet is an option"])
    try expect(settings("publish --quiet --quote ./backup --type full").unsuppressedWarnings, equals: [])
  }

  @Test(
    arguments: [
      ("publish grep -v foo file", "-v is an option"), ("call grep -v foo -v file -q a", "-v is an option"),
      ("publish resize cat.jpg -q jobs", nil), ("publish -v grep foo", nil), ("publish a -v -- b", nil),
      ("publish -- grep -v foo", nil), ("status a -v b", nil),
    ] as [(String, String?)])
  func `without --quote, only an option between two words gets a note`(line: String, subject: String?) throws
  {
    let settings = try settings(line)
    #expect(subjects(settings.terminalNotes) == (subject.map { [$0] } ?? []))
    #expect(settings.warnings == [])
  }

  @Test func `an error that an option between the words causes says how to keep it in the task`() {
    let failure = #expect(throws: Failure.self) { try settings("publish rm -r old photos") }
    #expect(failure?.message.hasSuffix("put -- before the task)") == true, "\(failure?.message ?? "")")
  }

  @Test func `a word that a shell would split or drop gets a note about --quote`() {
    #expect(TaskWordAdvice.note(onUnquoted: ["rm", "old photos"])?.contains("split 'old photos'") == true)
    #expect(TaskWordAdvice.note(onUnquoted: ["rm", ""])?.contains("drop the empty word") == true)
    #expect(TaskWordAdvice.note(onUnquoted: ["rm photos"]) == nil)
    #expect(TaskWordAdvice.note(onUnquoted: ["rm", "photos"]) == nil)
  }

  @Test(arguments: ["-DskcreVRcY", "-CAPalSW0QI", "-0CNBzthkZ4"])
  func `an id that is read as an option gets the note in a script, too`(id: String) throws {
    let settings = try settings("publish --quiet -q videos \(id)")
    #expect(subjects(settings.unsuppressedWarnings) == ["\(id) is an option"])
  }

  @Test(arguments: [
    "-qmail", "-qresize_images", "-qsendMailJobs", "-qMAIL_EU", "-D,", "-DENDOFTASK", "-D--------",
    "-Ctext/plain",
    "-Cprotobuf", "-qsendSMS", "-DskcreVRcY --", "-C APalSW0QI", "-C=APalSW0QI", "--content-type=APalSW0QI",
    "-- -DskcreVRcY", "-Hkey=aBCdEF1",
  ])
  func `an ordinary attached value gets no note`(arguments: String) throws {
    let settings = try settings("publish \(arguments)")
    #expect(settings.unsuppressedWarnings + settings.warnings + settings.terminalNotes == [])
  }

  @Test func `an id that is read as a queue gets the note at a terminal, and when the queue is created`()
    throws
  {
    let settings = try settings("publish -qw4W9WgXcQ")
    #expect(subjects(settings.terminalNotes) == ["-qw4W9WgXcQ is an option"])
    #expect(settings.unsuppressedWarnings == [])
  }

  @Test(
    arguments: [
      ("publish --delay 2 hours", ["--delay 2h"]), ("publish job --ttl=1.5 Min", ["--ttl 1.5m"]),
      ("call --timeout 5 minutes job", ["--timeout 5m"]), ("publish --delay 2 -- hours", []),
      ("publish --delay 2s hours", []), ("publish --delay 2 count hours", []),
      ("work --timeout 2 hours -- cat", []),
    ] as [(String, [String])])
  func `a unit that has become a word of the task gets a warning`(line: String, remedies: [String]) throws {
    let warnings = try CommandLines.settings(line.split(separator: " ").map(String.init)).warnings
    #expect(warnings.count == remedies.count)
    for (warning, remedy) in zip(warnings, remedies) { #expect(warning.contains("write \(remedy);")) }
  }
}
