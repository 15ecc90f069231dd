import Foundation
import TestSupport
import Testing

/// The release build and the files that are installed with it.
@Suite(.live) struct ReleaseTests {
  /// Foundation would add 40 MB of ICU data and double the start-up time.
  @Test func `the release binary links neither Foundation nor ICU, and by default no library at all`() throws
  {
    let dynamic = try Program("/usr/bin/readelf", ["--dynamic", "--wide", TestEnvironment.binary]).run()
    try #require(dynamic.status == 0)
    let libraries = dynamic.outputLines.filter { $0.contains("(NEEDED)") }
    if ProcessInfo.processInfo.environment["LINK"] == "dynamic" {
      #expect(!libraries.contains { $0.contains("Foundation") || $0.contains("swift") })
    } else {
      #expect(libraries == [], "not static")
    }
    let hasICU = try Program("/bin/grep", ["--quiet", "icudt", TestEnvironment.binary]).run()
    #expect(hasICU.status == 1, "ICU's data is in it")
    // The metadata of a module's types has the module's name, also in a stripped binary.
    let hasEssentials = try Program("/bin/grep", ["--quiet", "FoundationEssentials", TestEnvironment.binary])
      .run()
    #expect(hasEssentials.status == 1, "FoundationEssentials is in it")
  }

  /// Symbols and Foundation are what would bloat the program, whose size otherwise depends on the system's libraries.
  @Test func `the release binary has neither symbols nor debugging information`() throws {
    let sections = try Program("/usr/bin/readelf", ["--sections", "--wide", TestEnvironment.binary]).succeed()
      .output
    try #require(sections.contains(" .text "))
    #expect(!sections.contains(" .symtab "))
    #expect(!sections.contains(" .debug_info "))
  }

  @Test func `make install puts all files below DESTDIR and PREFIX, and uninstall removes them`() throws {
    let root = try ScratchDirectory()
    try FileManager.default.createDirectory(
      at: root.url.appending(path: "opt"), withIntermediateDirectories: true)
    func make(_ target: String) throws {
      let arguments = ["-C", TestEnvironment.repository, target, "DESTDIR=\(root.path)", "PREFIX=/opt/w q"]
      let result = try Program("/usr/bin/make", arguments).run()
      try #require(result.status == 0, "\(result.output)\(result.error)")
    }
    func files() -> [String] {
      let all = FileManager.default.enumerator(atPath: root.path)?.compactMap { $0 as? String } ?? []
      return all.filter { !$0.hasSuffix("/") && !isDirectory("\(root.path)/\($0)") }
    }
    try make("install")
    let installed = files()
    for file in [
      "bin/workq", "share/bash-completion/completions/workq", "share/zsh/site-functions/_workq",
      "share/fish/vendor_completions.d/workq.fish", "share/man/man1/workq.1",
      "share/man/man7/workq-queues.7", "lib/systemd/system/workq@.service",
      "share/doc/workq/docs/recipes.md", "share/doc/workq/CHANGELOG.md",
    ] {
      #expect(installed.contains("opt/w q/\(file)"), "\(installed)")
    }
    let unit = "\(root.path)/opt/w q/lib/systemd/system/workq@.service"
    #expect(
      try String(contentsOfFile: unit, encoding: .utf8).contains("\nExecStart=/opt/w q/bin/workq work "))
    let version = try Program("\(root.path)/opt/w q/bin/workq", ["--version"]).run()
    #expect(version.status == 0)
    try make("uninstall")
    try expect(FileManager.default.subpathsOfDirectory(atPath: root.path), equals: ["opt"])
  }

  @Test func `the archive contains the installed files and is reproducible`() throws {
    let root = try ScratchDirectory()
    let script = "\(TestEnvironment.repository)/packaging/build-archive"
    var archives: [Data] = []
    for directory in ["one", "two"] {
      let packed = try Program(script, ["7.8.9", root.url.appending(path: directory).path]).run()
      try #require(packed.status == 0, "\(packed.error)")
      archives.append(try Data(contentsOf: URL(filePath: packed.outputLines[0])))
    }
    // The comparison is outside `#expect`, which would inspect each byte.
    let areEqual = archives[0] == archives[1]
    #expect(areEqual)
    let arguments = ["-xzC", root.path, "--strip-components=1"]
    let unpacked = try Program("/usr/bin/tar", arguments).run(input: Array(archives[0]))
    try #require(unpacked.status == 0, "\(unpacked.error)")
    for file in [
      "share/man/man1/workq-work.1", "share/zsh/site-functions/_workq", "share/doc/workq/README.md",
      "share/doc/workq/LICENSE", "share/doc/workq/examples/alerts.yml", "lib/systemd/system/workq@.service",
      "share/doc/workq/THIRD-PARTY-NOTICES",
    ] {
      #expect(FileManager.default.fileExists(atPath: "\(root.path)/\(file)"), "\(file)")
    }
    try expect(Program("\(root.path)/bin/workq", ["--version"]).run().status, equals: 0)
  }

  private func isDirectory(_ path: String) -> Bool {
    var isDirectory: ObjCBool = false
    return FileManager.default.fileExists(atPath: path, isDirectory: &isDirectory) && isDirectory.boolValue
  }
}
