import Foundation
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

/// Compares the man pages with the names in the sources.
@Suite(.units) struct SourceTests {
  private static func sources(_ room: String) throws -> [String: String] {
    let directory = "\(TestEnvironment.repository)/Sources/\(room)"
    let files = try #require(FileManager.default.enumerator(atPath: directory)).compactMap { $0 as? String }
    return try files.filter { $0.hasSuffix(".swift") }.reduce(into: [:]) { texts, file in
      let name = URL(filePath: file).lastPathComponent
      texts[name] = try String(contentsOfFile: "\(directory)/\(file)", encoding: .utf8)
    }
  }

  /// The names of the types that a source file declares at its top level.
  private static func declaredTypes(in text: String) -> [Substring] {
    text.matches(of: #/(?m)^(?:(?:package|final|indirect) )*(?:class|struct|enum|protocol) (\w+)/#).map {
      $0.1
    }
  }

  @Test func `workq(1) explains exactly the environment variables that the program reads`() throws {
    // OpenSSL and the search for the command read these variables.
    var names: Set<String> = ["SSL_CERT_FILE", "SSL_CERT_DIR", "PATH"]
    for text in try Self.sources("workq").values {
      for use in text.matches(of: #/Environment(?:\[|\.path\()"([A-Z_]+)"/#) { names.insert(String(use.1)) }
      guard let list = text.firstMatch(of: #/ urlVariables = \[([^\]]*)\]/#) else { continue }
      for name in list.1.matches(of: /[A-Z_]+/) { names.insert(String(name.0)) }
    }
    #expect(names.contains("WORKQ_URL"))
    try expect(ManualPage("workq.1").variables(in: "ENVIRONMENT"), equals: names)
  }

  @Test func `workq-work(1) explains exactly the environment variables that a command receives`() throws {
    let names = Set(
      TaskEnvironment.taskVariableNames + TaskEnvironment.processVariableNames
        + TaskEnvironment.pagerVariableNames + ["WORKQ_HEADER_NAME"])
    try expect(ManualPage("workq-work.1").variables(in: "THE COMMAND'S ENVIRONMENT"), equals: names)
  }

  @Test func `workq-work(1) explains exactly the headers that workq adds to failed tasks`() throws {
    let text = try #require(try Self.sources("WorkQueue")["TaskHeaders.swift"])
    let names = text.matches(of: #/"(x-workq-[a-z-]+)"/#).map { String($0.1) }
    let page = try ManualPage("workq-work.1")
    let items = page.section("HEADERS OF FAILED TASKS").filter { $0.hasPrefix(".It ") }
    #expect(Set(names).subtracting(page.words(after: "Sy", in: items).joined()) == [])
  }

  @Test func `workq-json(7) explains every event of a worker`() throws {
    let text = try #require(try Self.sources("workq")["WorkReport+JSON.swift"])
    let names = text.matches(of: #/event: "([a-z_]+)"/#).map { String($0.1) }
    #expect(names.count > 20)
    let page = try ManualPage("workq-json.7")
    let items = page.section("EVENTS OF A WORKER").filter { $0.hasPrefix(".It Sy ") }
    #expect(Set(names).subtracting(page.words(after: "Sy", in: items).joined()) == [])
  }

  @Test func `the files that the pages for developers name exist`() throws {
    for (document, start) in [
      ("CONTRIBUTING.md", ""), ("Sources/README.md", "Sources/"), ("Tests/README.md", "Tests/"),
    ] {
      let path = URL(filePath: "\(TestEnvironment.repository)/\(document)")
      let text = try String(contentsOf: path, encoding: .utf8)
      let names = text.matches(of: #/`([\w+]+(?:\/[\w+]+)*\/[\w+.]+)`/#).map { "\(start)\($0.1)" }
      let links = text.matches(of: #/\]\(([\w.\/]+)/#).map { "\(document)/../\($0.1)" }
      #expect(names.count + links.count > 3)
      for file in names + links {
        let file = URL(filePath: "\(TestEnvironment.repository)/\(file)").standardizedFileURL.path
        #expect(FileManager.default.fileExists(atPath: file), "\(document): \(file)")
      }
    }
  }

  @Test func `the page on the design names only types that exist, and every folder of the sources`() throws {
    let directory = "\(TestEnvironment.repository)/Sources"
    let page = try String(contentsOfFile: "\(directory)/README.md", encoding: .utf8)
    let folders = try FileManager.default.subpathsOfDirectory(atPath: directory).filter { !$0.contains(".") }
    let folderNames = Set(folders.compactMap { $0.split(separator: "/").last })
    #expect(folderNames.subtracting(page.matches(of: /\w+/).map { $0.0 }) == [])

    let types = try Self.sources("").values.flatMap(Self.declaredTypes)
    let guide = try String(contentsOfFile: "\(directory)/../CONTRIBUTING.md", encoding: .utf8)
    let testFiles = try FileManager.default.subpathsOfDirectory(atPath: "\(directory)/../Tests")
    let suites = testFiles.compactMap { $0.firstMatch(of: /(\w+Tests)\.swift/)?.1 }
    let namedTypes = Set((page + guide).matches(of: /`([A-Z][a-z]\w+)`/).map { $0.1 }).subtracting(suites)
    #expect(namedTypes.contains("Settler"))
    #expect(namedTypes.subtracting(types).subtracting(folderNames) == [])
  }

  @Test func `the tests and stories that comments cite as evidence exist`() throws {
    let tests = try #require(FileManager.default.enumerator(atPath: "\(TestEnvironment.repository)/Tests"))
    let files = Set(tests.compactMap { ($0 as? String)?.split(separator: "/").last.map(String.init) })
    var cited: Set<String> = []
    for text in try Self.sources("").values {
      cited.formUnion(text.matches(of: #/`(\w+Tests)`/#).map { "\($0.1).swift" })
      cited.formUnion(text.matches(of: #/[a-z-]+\.story/#).map { String($0.0) })
    }
    #expect(cited.count > 20)
    #expect(cited.subtracting(files) == [])
  }

  @Test func `how a command runs knows nothing of the worker`() throws {
    let texts = try ["Work", "Tasks", "Broker"].flatMap { try Self.sources("WorkQueue/\($0)").values }
    let types = Set(texts.flatMap(Self.declaredTypes)).union(["LoopTimer"])
    #expect(types.contains("WorkerEnvironment"))
    for (file, text) in try Self.sources("WorkQueue/Processes") {
      let code = text.replacing(#/(?m)//.*$/#, with: "")
      let names = Set(code.matches(of: /\b[A-Z]\w+/).map { $0.0 })
      #expect(names.intersection(types) == [], "\(file)")
    }
  }

  @Test func `workq-json(7) names a subcommand for every key`() throws {
    let documented = Set(try Subcommand.names.flatMap(ManualPage.jsonNames))
    #expect(Set(JSONKey.allCases.map(\.rawValue)).subtracting(documented) == [])
  }
}
