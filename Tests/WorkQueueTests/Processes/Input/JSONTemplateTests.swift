import TestSupport
import Testing

@testable import WorkQueue

/// How a task's values get into an argument that is JSON, and into one that is not.
@Suite(.units) struct JSONTemplateTests {
  private static let task =
    #"{"s": "a\"b\\c\né", "n": "41", "big": 1e999, "o": {"k": [1, "x"]}, "none": null, "empty": "", "#
    + #""list": "1,2,3", "attack": "1,\"admin\":true", "file": "d/a\"b.jpg"}"#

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
  ])
  func `a value is escaped inside a string, and stays as it is outside`(argument: String, result: String)
    throws
  {
    try expect(expanded(argument), equals: result)
  }

  @Test(arguments: ["s", "empty", "list", "attack"])
  func `a value outside a string must be one JSON value`(field: String) throws {
    let error = #expect(throws: RunResult.self) { try expanded(#"{"ids":[{\#(field)}]}"#) }
    #expect(error?.description.hasPrefix("the field '\(field)' is not one JSON value") == true)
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
