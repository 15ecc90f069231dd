import TestSupport
import Testing

@testable import workq

/// The advice for a worker's command that lacks its `--`.
@Suite(.units) struct MissingSeparatorAdviceTests {
  private func message(_ arguments: [String]) -> String {
    #expect(throws: Failure.self) { try Invocation.parse(arguments) }?.message ?? ""
  }

  @Test(arguments: [
    ("work -q m gzip -9", "work -q m -- gzip -9"), ("-q m work ./job", "-q m work -- ./job"),
    ("work pictures sha256sum", "work pictures -- sha256sum"),
    ("work pictures -j 4 ./job a*", "work pictures -j 4 -- ./job 'a*'"), ("work gzip -9", "work -- gzip -9"),
    ("work sh job.sh", "work -- sh job.sh"), ("work ./job data", "work -- ./job data"),
    ("work sort – cat", "work sort -- cat"), ("work — cat", "work -- cat"),
  ])
  func `shows the same line with its two dashes`(typed: String, right: String) {
    let message = message(typed.split(separator: " ").map(String.init))
    #expect(message.hasSuffix("(put -- before the command: workq \(right))"), "\(message)")
  }

  @Test func `shows both lines if the first two words are programs`() {
    let advice = "(if it is the queue: workq work nice -- cat; if it is the command: workq work -- nice cat)"
    #expect(message(["work", "nice", "cat"]) == "unexpected argument 'nice' \(advice)")
  }

  @Test func `the line has no password`() {
    let message = message(["work", "--url=amqp://u:top secret@h", "-q", "m", "cat"])
    #expect(message.hasSuffix("workq work --url=amqp://u:xxx@h -q m -- cat)"), "\(message)")
  }
}
