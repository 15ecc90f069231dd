import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct PlaceholderTests {
  private func replaced(_ arguments: [String], _ body: String) throws -> [String] {
    var options = Command.Options()
    options.program = .arguments(arguments.map { Array($0.utf8) })
    options.replacement = .body
    return try InputBuilder(options).input(for: Array(body.utf8)).arguments
      .dropLast().split(separator: 0, omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
  }

  @Test(arguments: [
    ("{}", "a/b.jpg"), ("{/}", "b.jpg"), ("{.}", "a/b"), ("{/.}", "b"), ("small-{/}", "small-b.jpg"),
    ("{}{}", "a/b.jpga/b.jpg"), ("{.}.png", "a/b.png"), ("{", "{"), ("{x}", "{x}"), ("{/", "{/"),
    ("{{}}", "{a/b.jpg}"), ("", ""),
  ])
  func `replaces placeholders anywhere in an argument with parts of the body`(
    argument: String, result: String
  ) throws {
    try expect(replaced(["x", argument], "a/b.jpg"), equals: ["x", result])
  }

  @Test(
    arguments: [
      ("b", "b", "b", "b"), ("a/b", "b", "a/b", "b"), ("a.d/b", "b", "a.d/b", "b"),
      (".rc", ".rc", ".rc", ".rc"),
      ("a/.rc.old", ".rc.old", "a/.rc", ".rc"), ("x.tar.gz", "x.tar.gz", "x.tar", "x.tar"),
      ("/", "/", "/", "/"),
      ("a/b.c/", "b.c", "a/b", "b"), ("/a", "a", "/a", "a"), ("", "", "", ""),
      ("a b.c", "a b.c", "a b", "a b"),
      ("-x", "-x", "-x", "-x"), ("b.", "b.", "b", "b"),
    ].map { [$0.0, $0.1, $0.2, $0.3] })
  func `replaces path placeholders with the base name and the stem of any path`(parts: [String]) throws {
    try expect(replaced(["x", "{}", "{/}", "{.}", "{/.}"], parts[0]), equals: ["x"] + parts)
  }

  @Test(arguments: [
    ("data/{}", ["", ".", "..", "/", "//", "\n"], ["a", "...", "/a", "a/.."]), ("{}/x", ["", ".."], ["a"]),
    ("--name={}", [], ["", ".", "/"]), ("{//}/out", ["", ".", "../", "/"], ["a", "b/a", "../a.txt", "/a"]),
    ("/srv/{}", ["./", "../", "/.", "./.", "../..", ".//../"], ["../a", "sub/", "./x"]),
    ("{//}", [""], [".", "a"]), ("--in={//}", ["", "\n"], ["/"]),
    ("out/{/}", ["", "..", "a/.."], ["a/b"]),
  ])
  func `a body that is no name does not become a part of a path`(
    argument: String, misleading: [String], names: [String]
  ) {
    for body in misleading {
      let error = #expect(throws: RunResult.self, "\(body)") { try replaced(["rm", "-r", argument], body) }
      #expect(error?.description.hasSuffix("so '\(argument)' would name something else") == true)
    }
    for body in names {
      #expect(throws: Never.self, "\(body)") { try replaced(["rm", "-r", argument], body) }
    }
  }

  @Test func `drops one final newline, and replaces neither the program nor inserted text`() throws {
    try expect(replaced(["{}", "{}"], "a\n"), equals: ["{}", "a"])
    try expect(replaced(["x", "{}"], "a\n\n"), equals: ["x", "a\n"])
    try expect(replaced(["x", "{}{/}"], "{/}"), equals: ["x", "{/}}"])
  }
}
