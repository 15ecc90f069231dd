import Foundation
import TestSupport
import Testing

@testable import workq

/// Compares the man pages with the program.
///
/// `make lint` checks their syntax, and that docs/manual.md is what they say.
@Suite(.units) struct PageTests {
  /// The options of a subcommand, or of the program, as they are typed.
  private static func options(_ subcommand: Subcommand?) -> Set<String> {
    let options = subcommand?.options ?? (Invocation.commonOptionGroups + [.program]).flatMap(\.options)
    return Set(options.flatMap(\.names))
  }

  @Test func `man pages exist for the program, every subcommand, and three topics`() {
    let others = ["json", "queues", "service"].map { "workq-\($0).7" }
    #expect(Set(ManualPage.all.map(\.name)) == Set(GeneratedPage.all.map { "\($0.name).1" } + others))
  }

  @Test func `the program's version is that of CHANGELOG's latest release, or of the next with ~dev`() throws
  {
    let path = "\(TestEnvironment.repository)/CHANGELOG.md"
    let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
    let heading = try #require(lines.first { $0.hasPrefix("## ") })
    if heading == "## Unreleased" {
      let next = lines.lazy.compactMap { $0.firstMatch(of: /^This will be (\d+\.\d+\.\d+)\./)?.1 }.first
      #expect(next.map { "\($0)~dev" } == Version.current)
    } else {
      #expect(heading.wholeMatch(of: /## (.+) - \d{4}-\d\d-\d\d/)?.1 == Version.current[...])
    }
  }

  @Test func `the service settings in workq-service(7) are in the packaged example`() throws {
    let path = "\(TestEnvironment.repository)/packaging/example.env"
    let example = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
    let shown = try #require(Example.shown(marked: "settings").first).lines
    #expect(shown.count >= 3)
    #expect(Set(shown).isSubset(of: Set(example.map(String.init))))
  }

  @Test(arguments: ManualPage.all.filter { $0.name.hasSuffix(".1") })
  func `a man page has the usual sections in the usual order`(page: ManualPage) {
    var usual = [
      "NAME", "SYNOPSIS", "DESCRIPTION", "OPTIONS", "ENVIRONMENT", "EXIT STATUS", "EXAMPLES", "SEE ALSO",
    ]
    // A page has this section only if it has variables in addition to those in workq(1).
    if !page.sections.contains("ENVIRONMENT") { usual.removeAll { $0 == "ENVIRONMENT" } }
    #expect(page.sections.filter(usual.contains) == usual)
    guard let files = page.sections.firstIndex(of: "FILES") else { return }
    #expect(page.sections[files - 1] == "ENVIRONMENT")
    #expect(page.sections[files + 1] == "EXIT STATUS")
  }

  @Test(arguments: ManualPage.all)
  func `the workq pages that a man page refers to exist`(page: ManualPage) {
    let names = page.words(after: "Xr").filter { $0.first?.hasPrefix("workq") == true }
    #expect(!names.isEmpty)
    // `make install` links this name to workq-move(1).
    let existing = ManualPage.all.map(\.name) + ["workq-retry.1"]
    for name in names { #expect(existing.contains(name.prefix(2).joined(separator: ".")), "\(name)") }
  }

  @Test func `a subcommand's options are in its man page or workq(1), and the page has no others`() throws {
    let common = try ManualPage("workq.1").options
    for generated in GeneratedPage.all.dropFirst() {
      let page = try ManualPage("\(generated.name).1").options
      let table = Set(generated.subcommands.flatMap { Self.options(Subcommand.named($0)) })
      #expect(
        table.subtracting(page).subtracting(common) == [], "\(generated.name): these are in neither page")
      #expect(page.subtracting(table) == [], "\(generated.name): these do not exist")
    }
  }

  @Test(arguments: [nil] + Subcommand.names)
  func `every help text contains unbroken example lines, WORKQ_URL and WORKQ_QUEUE`(name: String?) {
    let text = Help.text(for: name.flatMap(Subcommand.named), isShort: false)
    let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
    let examples = lines.drop { !$0.hasPrefix("$ ") }.prefix { !$0.isEmpty }
    #expect(examples.count { $0.hasPrefix("$ workq ") } >= 2)
    #expect(text.contains("WORKQ_URL"))
    #expect(text.contains("WORKQ_QUEUE"))
    for line in examples { #expect(line.hasPrefix("$ ") || line.hasPrefix("     "), "\(line)") }
  }

  @Test func `workq(1) lists every common option, and no page an unknown one`() throws {
    let sets = Subcommand.all.map(Self.options)
    let all = sets.reduce(into: Self.options(nil)) { $0.formUnion($1) }
    let common = sets.reduce(all) { $0.intersection($1) }
    #expect(common.contains("--url"))
    let main = try ManualPage("workq.1")
    #expect(common.subtracting(main.options) == [])
    for page in ManualPage.all where page.name.hasSuffix(".7") || page.name == main.name {
      #expect(page.options.subtracting(all) == [], "\(page.name)")
    }
  }

  @Test func `the program's long help lists every exit code`() {
    let codes: [Int32] = (0...255).filter { ExitStatus(rawValue: $0) != nil }
    let lines = Help.text(for: nil, isShort: false).split(separator: "\n")
    let section = lines.drop { $0 != "Exit codes:" }
    let listed: [Int32] = section.compactMap { line in Int32(line.split(separator: " ")[0]) }
    #expect(listed == codes)
  }

  @Test func `workq(1) explains every exit code, and other pages explain no unknown code`() throws {
    let codes = Set((0...255).filter { ExitStatus(rawValue: $0) != nil })
    try expect(ManualPage("workq.1").exitCodes, equals: codes)
    for page in ManualPage.all where page.name.hasPrefix("workq-") && page.name.hasSuffix(".1") {
      #expect(page.exitCodes.contains(0), "\(page.name)")
      #expect(page.exitCodes.isSubset(of: codes), "\(page.name)")
    }
  }
}
