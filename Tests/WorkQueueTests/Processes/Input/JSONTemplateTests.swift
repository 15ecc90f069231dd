import TestSupport
import Testing

@testable import WorkQueue

/// How a task's values get into an argument that is JSON, and into one that is not.
@Suite(.units) struct JSONTemplateTests {
  private static let task =
    #"{"s": "a\"b\\c\né", "n": "41", "big": 1e999, "o": {"k": [1, "x"]}, "none": null, "empty": "", "#
    + #""list": "1,2,3", "attack": "1,\"admin\":true", "file": "d/a\"b.jpg", "up": "see a/../b", "dot": ".", "#
    + #""comma": "[1,]", "paths": ["a/../b"]}"#

  private func expanded(_ argument: String, body: [UInt8], withFields: Bool) throws(RunResult) -> String {
    let fields = withFields ? try TaskFields(body: body, neededFor: nil) : TaskFields()
    let placeholders = Placeholders(in: Array(argument.utf8), withFields: withFields)
    return String(decoding: try placeholders.expand(body: body, fields: fields), as: UTF8.self)
  }

  private func expanded(_ argument: String) throws(RunResult) -> String {
    try expanded(argument, body: Array(Self.task.utf8), withFields: true)
  }

  @Test(arguments: [
    (#"{"a":"{s}"}"#, #"{"a":"a\"b\\c\né"}"#), (#" ["<{s}>"] "#, #" ["<a\"b\\c\né>"] "#),
    (#"{"{attack}":{n}}"#, #"{"1,\"admin\":true":41}"#),
    (#"{"a":"\"{attack}"}"#, #"{"a":"\"1,\"admin\":true"}"#),
    (#"{"a":"\\","b":{o}}"#, #"{"a":"\\","b":{"k": [1, "x"]}}"#),
    (#"{"a":"{o}"}"#, #"{"a":"{\"k\": [1, \"x\"]}"}"#),
    (#"{"a":{none},"b":"{none}"}"#, #"{"a":null,"b":""}"#), (#"{"a":[{big},{n}]}"#, #"{"a":[1e999,41]}"#),
    (#"payload={"a":"x={file/.}"}"#, #"payload={"a":"x=a\"b"}"#),
    (#"--data=["{file/}"]"#, #"--data=["a\"b.jpg"]"#),
    (#"{list}={"a":{n}}"#, #"1,2,3={"a":41}"#), (#"{{"a":"{file/}"}}"#, #"{"a":"a\"b.jpg"}"#),
    (#"-d{"a":"{file/}"}"#, #"-d{"a":"a\"b.jpg"}"#), (#"-sd["{file/}"]"#, #"-sd["a\"b.jpg"]"#),
    (#"{"a":"{file/}",}"#, #"{"a":"a\"b.jpg",}"#),
  ])
  func `a value is escaped inside a string, and stays as it is outside`(argument: String, result: String)
    throws
  {
    try expect(expanded(argument), equals: result)
  }

  @Test(arguments: ["s", "list", "attack", "comma"])
  func `a value outside a string must be one JSON value`(field: String) throws {
    let error = #expect(throws: RunResult.self) { try expanded(#"{"ids":[{\#(field)}]}"#) }
    #expect(error?.description.hasPrefix("the field '\(field)' is not one JSON value") == true)
  }

  @Test func `an empty value outside a string has a reason of its own`() {
    let error = #expect(throws: RunResult.self) { try expanded(#"{"pages":{empty}}"#) }
    #expect(error?.description.hasPrefix("the field 'empty' is empty") == true)
  }

  @Test(arguments: [
    (#"{"id":7}"#, #"{"id":7}"#), (#"{ "id": 7 }"#, #"{ "id": 7 }"#), (#"{{"id":7}}"#, #"{"id":7}"#),
    (#"[{"a":{"b":1}},{"c":2}]"#, #"[{"a":{"b":1}},{"c":2}]"#), ("{{}}", "{}"),
  ])
  func `a brace before a quotation mark is JSON`(object: String, result: String) throws {
    try expect(expanded(#"{"a":"{file/}","b":\#(object)}"#), equals: #"{"a":"a\"b.jpg","b":\#(result)}"#)
  }

  @Test func `the guard of paths looks only at a placeholder's own string`() throws {
    try expect(
      expanded(#"{"url":"https://x/y","note":"{up}","all":[{paths},{paths}]}"#),
      equals: #"{"url":"https://x/y","note":"see a/../b","all":[["a/../b"],["a/../b"]]}"#)
    for argument in [#"{"a":"x, y","url":"https://x/{up}"}"#, #"["out/x{up}"]"#, #"["out/.{dot}"]"#] {
      let error = #expect(throws: RunResult.self) { try expanded(argument) }
      #expect(error?.description.contains("puts '..' into a path") == true, "\(argument)")
    }
  }

  @Test(arguments: [
    "{file}", "[{file}]", #""{file}""#, #"a="{file}""#, #"say ["{file}"]"#, #"set a=["{file}"]"#,
    #"["{file}"] + 1"#,
    #"{a:"{file}"}"#,
  ])
  func `any other argument gets the plain value`(argument: String) throws {
    try expect(expanded(argument), equals: argument.replacing("{file}", with: #"d/a"b.jpg"#))
  }

  @Test func `the task of -I is a value, too`() throws {
    let body = Array("a\"b\n".utf8)
    try expect(expanded(#"{"t":"{}"}"#, body: body, withFields: false), equals: #"{"t":"a\"b"}"#)
    try expect(expanded(#"{"t":{}}"#, body: Array("[1]\n".utf8), withFields: false), equals: #"{"t":[1]}"#)
    #expect(throws: RunResult.self) { try expanded(#"{"t":{}}"#, body: body, withFields: false) }
    #expect(throws: RunResult.self) { try expanded(#"{"t":"{}"}"#, body: [0xe9], withFields: false) }
  }
}
