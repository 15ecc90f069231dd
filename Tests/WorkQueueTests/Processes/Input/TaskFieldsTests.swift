import TestSupport
import Testing

@testable import WorkQueue

/// How `--fields` turns the fields of a task into arguments.
@Suite(.units) struct TaskFieldsTests {
  private func expanded(_ argument: String, _ body: String) throws -> String {
    var options = Command.Options()
    options.program = .arguments([Array("x".utf8), Array(argument.utf8)])
    options.replacement = .bodyAndFields
    let bytes = try InputBuilder(options).input(for: Array(body.utf8)).arguments
    return String(decoding: bytes.dropFirst("x\0".count).dropLast(), as: UTF8.self)
  }

  private func reason(_ argument: String, _ body: String) -> String {
    #expect(throws: RunResult.self) { try expanded(argument, body) }?.description ?? ""
  }

  @Test(arguments: [
    (#""a \"b\"\u00e4\n""#, "a \"b\"ä\n"), ("1.50", "1.50"), ("1e3", "1e3"), ("null", ""), ("true", "true"),
    ("123456789012345678901", "123456789012345678901"), (#"{"b": [1.0], "a": 2}"#, #"{"b": [1.0], "a": 2}"#),
    (#""{v} {} {{""#, "{v} {} {{"), ("1e400", "1e400"), (#"["\ud83d"]"#, #"["\ud83d"]"#),
  ])
  func `inserts a value as it is written, and a string without its quotes`(json: String, text: String) throws
  {
    try expect(expanded("{v}", " { \"v\" : \(json) }\n"), equals: text)
  }

  @Test(arguments: [
    ("{file name}", "in/a.jpg"), ("{File Name/}", "a.jpg"), ("{file name//}", "in"), ("{file name.}", "in/a"),
    ("{file name/.}", "a"), ("{größe}", "9"), ("{id}{ID}", "12"), ("{No.}", "7.1"), ("{no.}", "7.1"),
    ("{1}", "one"), (#"{"a":{"b":{id}}}"#, #"{"a":{"b":1}}"#), (#"{{"a":{{"b":{id}}}}}"#, #"{"a":{"b":1}}"#),
    ("{{id}}", "{id}"), ("{{{id}}}", "{1}"), ("{{}}", "{}"), (#"{"n": {id}}"#, #"{"n": 1}"#), ("{id", "{id"),
    ("${id}%{id}{id}", "${id}%{id}1"), ("${a:-${id}}", "${a:-${id}}"),
  ])
  func `finds names and the parts of paths, and leaves other braces`(argument: String, text: String) throws {
    let body = #"{"File Name": "in/a.jpg", "Größe": 9, "id": 1, "ID": 2, "No.": 7.1, "No": 8.1, "1": "one"}"#
    try expect(expanded(argument, body), equals: text)
  }

  @Test(arguments: ["{SampleName}", "{sample_name}", "{Sample}", "{SampleName/.}"])
  func `the closest name comes first, even behind twenty others`(argument: String) {
    let members = ((1...25).map { "Column \($0)" } + ["Sample Name"]).map { "\"\($0)\": 1" }
    let text = reason(argument, "{\(members.joined(separator: ","))}")
    #expect(text.contains("(it has 'Sample Name', 'Column 1', "), "\(text)")
    #expect(text.contains(" and 6 more;"), "\(text)")
  }

  @Test func `names a missing or ambiguous field, and those that the task has`() {
    let text = "the task has no field 'Id' (it has 'ID', 'id'; for literal braces, write {{ }})"
    #expect(reason("{Id/.}", #"{"id": 1, "ID": 2}"#) == text)
    #expect(reason("{ä}", #"{"Ä": 1}"#).contains("no field 'ä'"))
    let members = (0..<100).map { "\"\($0)\\n\(String(repeating: "x", count: 100))\": 1" }
    let long = reason("{a}", "{\(members.joined(separator: ","))}")
    #expect(long.utf8.count < 1100)
    #expect(!long.contains("\n"))
  }

  @Test(arguments: ["", "a", "[1]", #""a""#])
  func `refuses a task that is no object`(body: String) {
    #expect(reason("{a}", body).hasPrefix("the task is not a JSON object, so it has no field 'a'"))
  }

  @Test(arguments: [
    ("{\"a\": \"x\\\\\ty\"}", "it has a control character in or after the field 'a'"),
    ("{'file': 'a.jpg'}", "it has a single quote near its beginning"),
    (#"{"id":1,"dir":"C:\scans"}"#, "it has a backslash that is not doubled in or after the field 'dir'"),
    (#"{"a": 1"#, "it ends too early"), (#"{"a": 1} x"#, "it has invalid syntax in or after the field 'a'"),
    (#"{"a": 1, "b": 1e}"#, "it has invalid syntax in or after the field 'b'"),
    ("\u{feff} {“a”: 1}", "it has invalid syntax near its beginning"),
    ("{\"a\": \"\n\"}", "it has a control character in or after the field 'a'"),
  ])
  func `says where an object is invalid`(body: String, defect: String) {
    #expect(reason("{a}", body) == "the task is not a JSON object: \(defect)")
  }

  @Test func `says that a task is nested too deeply`() {
    let deep = String(repeating: "[", count: 499) + String(repeating: "]", count: 499)
    #expect(
      reason("{a}", #"{"a": \#(deep)}"#) == "the task's JSON is nested too deeply (more than 499 levels)")
  }

  @Test(arguments: [#""x": "cut \ud83d""#, #""x": "\udc00""#, #""\ud83d": 0"#, #""x": [{"y": -1e400}]"#])
  func `a field that is not used need only have the syntax of JSON`(member: String) throws {
    try expect(expanded("{f}", #"{\#(member), "f": "a"}"#), equals: "a")
  }

  @Test func `names a used field that is not Unicode`() {
    #expect(reason("{f}", #"{"f": "cut \ud83d"}"#).hasPrefix("the field 'f' has invalid UTF-8, or half"))
  }

  @Test func `checks NUL and the length in the finished argument, and not in the task`() throws {
    let body = #"{"nul": "a\u0000b", "half": "\#(String(repeating: "x", count: 65_536))", "n": 1}"#
    #expect(reason("{nul}", body).contains("argument 1 contains a NUL byte"))
    #expect(reason("{half}{half}", body).contains("argument 1 has 131072 bytes"))
    try expect(expanded("{n}", body + String(repeating: " ", count: 65_536)), equals: "1")
  }

  @Test(arguments: [
    ("out/{f}", ["", ".", "..", "/", "../a", "a/../b", "a/.."], ["a/b", "..a", "..."]),
    ("{f}/x", ["", ".."], ["../a"]), ("out/x-{f}", ["/../../a"], ["", "a"]), ("out/.{f}", ["./a"], ["a"]),
    ("out/{f//}", ["../a"], ["a"]), ("out/{f/}", ["a/.."], ["../a"]), ("../{f}/../x", [], ["a"]),
    ("{f}", [], ["", "../a"]), ("data/{f}", ["./", "./."], ["./a", "a/"]),
    ("{f//}/cache", ["", "./"], ["a", "../a"]), ("{f//}", [""], ["a"]),
  ])
  func `a field cannot leave the directory before it`(argument: String, refused: [String], accepted: [String])
  {
    for value in refused {
      #expect(
        reason(argument, #"{"f": "\#(value)"}"#).hasSuffix("'\(argument)' would name something else"),
        "\(value)")
    }
    for value in accepted {
      #expect(throws: Never.self, "\(value)") { try expanded(argument, #"{"f": "\#(value)"}"#) }
    }
  }
}
