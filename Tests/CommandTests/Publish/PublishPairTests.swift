import TestSupport
import Testing

@testable import workq

/// Checks that every pair of publish options is either accepted or refused with a reason.
///
/// `--type` stands for the other options that set a text property.
@Suite(.units) struct PublishPairTests {
  /// An option, the options that it cannot be used with, and a part of the error message.
  private struct Conflict {
    let option: String
    let others: [String]
    let message: String

    init(_ option: String, with others: [String], message: String) {
      self.option = option
      self.others = others
      self.message = message
    }

    func covers(_ first: String, _ second: String) -> Bool {
      (option == first && others.contains(second)) || (option == second && others.contains(first))
    }
  }

  /// Each option with a valid value, and with any option that it requires.
  private static let options: [(name: String, arguments: [String])] = [
    ("words", ["word"]), ("--lines", ["-l"]), ("--null", ["-0"]), ("--delimiter", ["-D", "x"]),
    ("--jsonl", ["--jsonl"]), ("--file", ["-f", "a"]), ("--failed-to", ["-l", "--failed-to", "f"]),
    ("--persistent", ["--persistent"]), ("--transient", ["--transient"]), ("--header", ["-H", "a=b"]),
    ("--priority", ["--priority", "1"]), ("--ttl", ["--ttl", "1s"]), ("--delay", ["--delay", "1s"]),
    ("--message-id", ["--message-id", "m"]), ("--type", ["--type", "t"]), ("--exchange", ["-e", "x"]),
    ("--routing-key", ["-e", "x", "-r", "k"]), ("--no-declare", ["--no-declare"]),
    ("--no-confirm", ["--no-confirm"]), ("--confirm-timeout", ["--confirm-timeout", "1s"]),
    ("--retry-for", ["--retry-for", "1s"]), ("--unless-waiting", ["--unless-waiting", "1"]),
    ("--once-per", ["--once-per", "1h"]), ("--once-key", ["--once-per", "1h", "--once-key", "k"]),
    ("--print-id", ["--print-id"]), ("--spool", ["--spool"]),
    ("--spool-directory", ["--spool-directory", "d"]), ("--flush-spool", ["--flush-spool"]),
    ("--queue", ["-q", "q"]), ("--url", ["-u", "amqp://h"]), ("--url-file", ["--url-file", "f"]),
    ("--json", ["--json"]), ("--quiet", ["--quiet"]), ("--verbose", ["-v"]), ("--csv", [#"--csv=\t"#]),
  ]

  /// The options that split the input into records, or that need such an option.
  private static let records = ["--lines", "--null", "--delimiter", "--jsonl", "--csv", "--failed-to"]

  private static let conflicts: [Conflict] = [
    Conflict("words", with: records + ["--file"], message: "as words, and by an input option"),
    Conflict("--lines", with: ["--null", "--delimiter", "--jsonl"], message: "cannot be used together"),
    Conflict("--null", with: ["--delimiter", "--jsonl", "--failed-to"], message: "cannot be used together"),
    Conflict("--delimiter", with: ["--jsonl", "--failed-to"], message: "cannot be used together"),
    Conflict("--jsonl", with: ["--failed-to"], message: "cannot be used together"),
    Conflict("--csv", with: records, message: "cannot be used together"),
    Conflict("--persistent", with: ["--transient"], message: "cannot be used together"),
    Conflict("--delay", with: ["--exchange", "--routing-key"], message: "a delayed task needs a queue"),
    Conflict("--exchange", with: ["--queue"], message: "cannot be used together"),
    Conflict("--routing-key", with: ["--queue"], message: "cannot be used together"),
    Conflict(
      "--unless-waiting", with: ["--exchange", "--routing-key"], message: "and --exchange names none"),
    Conflict("--once-per", with: records, message: "accepts only one task"),
    Conflict("--once-key", with: records, message: "accepts only one task"),
    Conflict(
      "--once-per", with: ["--exchange", "--routing-key", "--no-confirm"], message: "cannot be used together"),
    Conflict(
      "--once-key", with: ["--exchange", "--routing-key", "--no-confirm"], message: "cannot be used together"),
    Conflict(
      "--once-per", with: ["--spool", "--spool-directory", "--flush-spool"],
      message: "cannot be used together"),
    Conflict(
      "--once-key", with: ["--spool", "--spool-directory", "--flush-spool"],
      message: "cannot be used together"),
    Conflict("--print-id", with: ["--json"], message: "--json prints the ids, too"),
    Conflict("--url", with: ["--url-file"], message: "cannot be used together"),
    Conflict("--quiet", with: ["--verbose"], message: "cannot be used together"),
    Conflict("--flush-spool", with: ["words", "--file"] + records, message: "and accepts no other"),
  ]

  private static func reason(_ first: String, _ second: String) -> String? {
    conflicts.first { $0.covers(first, second) }?.message
  }

  private func message(_ arguments: [String]) -> String? {
    do {
      _ = try CommandLines.settings(["publish"] + arguments)
      return nil
    } catch {
      #expect(error.status == .usage)
      return error.message
    }
  }

  @Test(arguments: options.map(\.name))
  func `publish accepts a pair of options or refuses it with the reason`(name: String) throws {
    let index = try #require(Self.options.firstIndex { $0.name == name })
    let option = Self.options[index]
    for other in Self.options[(index + 1)...] {
      let message = message(option.arguments + other.arguments)
      if let reason = Self.reason(name, other.name) {
        #expect(message?.contains(reason) == true, "\(name) \(other.name): \(message ?? "taken")")
      } else {
        #expect(message == nil, "\(name) \(other.name)")
      }
    }
  }
}
