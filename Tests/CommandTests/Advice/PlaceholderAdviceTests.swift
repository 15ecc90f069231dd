import TestSupport
import Testing

@testable import workq

/// Which braces in a worker's command are refused, cause a warning, or are left alone.
@Suite(.units) struct PlaceholderAdviceTests {
  private func reason(_ line: String) throws -> String? {
    CommandAdvice(try CommandLines.settings(["work"] + line.split(separator: " ").map(String.init)))
      .reasonForLoss
  }

  @Test(arguments: [
    ("-I -- touch x", "no argument contains {}"), ("-I -- touch out/{filename}", "use --fields"),
    ("-I -- mv {} out/{1}", "'{1}'"), ("-I -- mv {} {2}", "'{2}'"), ("-I -- mv {} out/{..}", "'{..}'"),
    ("-I -- curl -o {name}.pdf {}", "'{name}'"),
    ("-- touch {.}.png", "to replace {.} with a part of the task, add -I"),
    ("--argument -- cp -t out/{//}", "to replace {//} with a part of the task, add -I"),
    ("-- sh -c date;./{/}", "the script gets {/} as it is"),
    ("--fields -- echo {{a}}", "--fields has no effect"),
    ("--fields -- sh -c $1$2 {a} {b}", "the task as $0"),
  ])
  func `refuses a guess that would use up the queue`(line: String, cure: String) throws {
    let reason = try reason(line)
    #expect(reason?.contains(cure) == true, "\(reason ?? "no refusal")")
  }

  @Test(arguments: [
    "-I -- awk {print} {}", "-I -- awk /x/{print} {}", "-I -- ./match a/[0-9]{3} {}",
    "-I -- sed -E s/a{3}/b/ {}",
    "-I -- curl -w %{http_code} {}", "-I -- curl -T {} http://h/{a,b}", "-I -- ./run ${HOME}/x {}",
    "-I -- docker inspect -f {{.Id}} {}", "-I -- git diff origin/main@{1} {}", "-- fd -x echo {.}",
    "--stdin -- ./tool out/{id}", "-- awk /x/{print}",
    "--fields -- fd -x echo {{.}} ; {dir}", "--fields -- mv {1} out/{#}", "--fields -I -- touch {a}",
    "--fields -- sh -c ${1}{{a}} sh {a}",
  ])
  func `leaves other uses of braces alone`(line: String) throws { try expect(reason(line), equals: nil) }

  @Test(arguments: [
    "-I -- touch x", "-I -- mv {} out/{name}", "-I -- mv {} {%}", "-- touch {.}.png", "-- sh -c date;./{/}",
    "--fields -- echo {{a}}",
  ])
  func `--stdin lifts each refusal of a placeholder`(line: String) throws {
    let settings = try CommandLines.settings(
      ["work", "--stdin"] + line.split(separator: " ").map(String.init))
    #expect(CommandAdvice(settings).reasonForLoss == nil)
    #expect(settings.warnings == [])
  }

  @Test(arguments: [
    ("--fields -- sh -c {a}", "--fields would let sh -c run"), ("--fields -- sh -c {{{a}}}", "write {{ }}"),
    ("--fields -- flock L --command {a/}", "env TASK={a/} flock"), ("--fields", "--fields needs a command"),
    ("--fields --batch 2 -- x", "cannot be used together"), ("--fields --shell", "cannot be used together"),
    ("--fields --resident -- x", "cannot be used together"), ("-I -- touch {1}", "does not know '{1}'"),
    ("--fields -- cp {a} {.}.png", "{name.}"), ("--fields -- cp {} out/{/}", "{name/}"),
    ("--fields -- ls {//}", "{name//}"), ("-I --fields -- touch {/.}", "{name/.}"),
  ])
  func `refuses a placeholder that cannot be replaced safely`(line: String, message: String) {
    let failure = #expect(throws: Failure.self) { try reason(line) }
    #expect(failure?.message.contains(message) == true, "\(failure?.message ?? "")")
  }
}
