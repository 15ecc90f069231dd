import TestSupport
import Testing
import WorkQueue

@testable import workq

/// Which names in braces stop a worker once a task is known.
@Suite(.units) struct FieldAdviceTests {
  private func reason(_ line: String, task: String = #"{"File": "a.jpg", "name": "x"}"#) throws -> String? {
    let advice = FieldAdvice(
      try CommandLines.settings(["work"] + line.split(separator: " ").map(String.init)))
    return TaskFields.first(of: advice.placeholders, in: Array(task.utf8)).map(advice.reasonForLoss(of:))
  }

  @Test(arguments: [
    ("-- rm -f {file}", "'{file}'"), ("-- curl -o out/{name} --url {url}", "use --fields"),
    ("--argument -- cp -t {file//}", "'{file//}'"), ("-I -- ./job {} {x} --name={name}", "'{name}'"),
    ("-- sed -i 1d {file}", "'{file}'"), ("-- sh -c $1 sh {file}", "'{file}'"),
    ("--fields -- cp {file} out/{{name}}", "write {name} instead of {{name}}"),
  ])
  func `names a field that is not replaced`(line: String, part: String) throws {
    let reason = try reason(line)
    #expect(reason?.contains(part) == true, "\(reason ?? "no refusal")")
  }

  @Test(arguments: [
    "-- ./tiles {z}/{x}.png", "-- python3 -c print(f'{name}')", "-- flock L -c {name}", "-- ./job ${name}",
    "-- curl -w %{name}", "-- jq {name}", "-- nice xargs -I{name} echo {name}", "-- mustache {{name}}",
    "--stdin -- ./render out/{name}", "--batch 2 -- ./render {name}", "--resident -- ./render {name}",
    "--fields -- cp {file} {name}", "--fields -- jq {{name}} {file}", "--fields -- ./job {file} {{{name}}}",
    "--fields -- ./job {file} ${{name}}", "--fields -- mustache {file} {{{{name}}}}",
    "--fields --stdin -- ./job {file} {{name}}",
  ])
  func `leaves other braces alone`(line: String) throws { try expect(reason(line), equals: nil) }

  @Test(arguments: ["file", #"["file"]"#, #"{"a": {"file": 1}}"#])
  func `a task without the field causes no refusal`(task: String) throws {
    try expect(reason("-- rm -f {file}", task: task), equals: nil)
  }
}
