import TestSupport
import Testing

@testable import workq

/// The advice for a worker's command that lacks its `--`.
@Suite(.units) struct MissingSeparatorAdviceTests {
  private func message(_ arguments: [String]) -> String {
    #expect(throws: Failure.self) { try Invocation.parse(arguments) }?.message ?? ""
  }

  @Test(arguments: [
    ("work -q m gzip -9", "work -q m -- gzip ..."), ("-q m work ./job", "-q m work -- ./job"),
    ("work pictures sha256sum", "work pictures -- sha256sum"),
    ("work pictures -j 4 cat a*", "work pictures ... -- cat ..."), ("work ./job data", "work -- ./job ..."),
    ("work pictures –", "work pictures -- COMMAND"),
    ("work sort – cat", "work sort -- cat"), ("work — cat", "work -- cat"),
  ])
  func `shows the same line with its two dashes`(typed: String, right: String) {
    let message = message(typed.split(separator: " ").map(String.init))
    #expect(message.hasSuffix("(put -- before the command: workq \(right))"), "\(message)")
  }

  @Test(arguments: [
    ("nice cat", "workq work nice -- cat", "nice ..."),
    ("test ./missing", "work test -- COMMAND", "test ..."),
    ("gzip -9", "work gzip -- COMMAND", "gzip ..."),
  ])
  func `shows both lines if the first word is a program, but can be a queue`(
    typed: String, asQueue: String, command: String
  ) {
    let message = message(["work"] + typed.split(separator: " ").map(String.init))
    let advice = "(if it is the queue: \(asQueue); if it is the command: workq work -- \(command))"
    #expect(message.hasSuffix(advice), "\(message)")
  }

  @Test(arguments: [
    ("photos", true), ("photos -j 4", true), ("photos ./missing", false), ("./photos", false),
  ])
  func `offers --fake for simulated work, unless a command seems to be meant`(typed: String, isOffered: Bool)
  {
    let message = message(["work"] + typed.split(separator: " ").map(String.init))
    #expect(message.contains("photos -- COMMAND"), "\(message)")
    #expect(message.contains("simulated work") == isOffered, "\(message)")
    #expect(message.contains("work photos --fake;") == isOffered, "\(message)")
  }

  @Test func `does not offer the name of a program as a queue for simulated work`() {
    #expect(!message(["work", "cat"]).contains("simulated work"))
  }

  @Test(arguments: [
    "jobs cat -u bob:SECRET", "env PASSWORD=SECRET cat", "./job --token=SECRET", "cat -u bob:SECRET cat",
  ])
  func `shows no argument of the command`(typed: String) {
    #expect(!message(["work"] + typed.split(separator: " ").map(String.init)).contains("SECRET"))
  }

  @Test(arguments: [
    ("amqp://u:top secret@h", "URL"), ("amqps://a/?password=x'y,amqps://b/?password=z", "URL"),
    ("u:secret@h", "u:xxx@h"),
  ])
  func `the line has no password`(url: String, shown: String) {
    let message = message(["work", "--url=\(url)", "-q", "m", "cat"])
    #expect(message.hasSuffix("workq work --url=\(shown) -q m -- cat)"), "\(message)")
  }

  @Test(arguments: [
    "--url=h/?password=SECRET -q m cat", "–url=amqps://h/?password=SECRET cat",
    "-q m –url=amqps://a/?verify=verify_peer&password=x'SECRET,amqps://b/?password=SECRET",
  ])
  func `the reported message has no password from the query of a URL`(typed: String) {
    let reported = message(["work"] + typed.split(separator: " ").map(String.init)).withoutPasswords
    #expect(reported.contains("password=xxx"))
    #expect(!reported.contains("SECRET"))
  }
}
