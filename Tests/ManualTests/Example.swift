import Foundation
import TestSupport
import Testing

/// An example in the manual, README.md or docs that is marked to be run as a shell session.
///
/// The mark is the comment `.\" run` before `.Bd` in a page, and `<!-- run -->` before a fence in Markdown.
/// In a page, commands after the word "run" run first; in Markdown, a name there chooses one of the `Preparations`.
/// In the example, `$ ` starts a command and `> ` continues it.
/// Other lines are the command's output, where "..." matches any text. An example without
/// `$ ` is a script, and a fence that follows at once has its output.
struct Example: CustomTestStringConvertible, Sendable {
  struct Step: Sendable {
    var command: String
    /// The expected output; empty when the output does not matter.
    var shown: [String] = []
  }

  /// The file and the line number.
  let place: String
  let preparation: String
  let steps: [Step]

  var testDescription: String { place }
  /// Whether it shows the output at a terminal, which `ReadmeTests` compares, because `run(at:)` has none.
  var showsTerminal: Bool { place.hasPrefix("README.md:") }
  /// The queues that its commands name.
  var queues: Set<String> {
    let commands = ([preparation] + steps.map(\.command)).joined(separator: "\n")
    return Set(commands.matches(of: #/ (?:-q|declare|work|failed|retry|status) (\w+)/#).map { String($0.1) })
  }

  static let all = inPages + inMarkdown
  static let inPages = examples.filter { !$0.place.contains(".md:") }
  static let inMarkdown = examples.filter { $0.place.contains(".md:") }
  /// The lines of README.md and the pages below docs, by their paths.
  ///
  /// docs/manual.md is left out, because it is made from the man pages.
  static let markdown: [(name: String, lines: [String])] = {
    let root = TestEnvironment.repository
    let pages = TestEnvironment.fileNames(in: "\(root)/docs")
    return (["README.md"] + pages.filter { $0.hasSuffix(".md") && $0 != "manual.md" }.map { "docs/\($0)" })
      .map { name in
        let text = try? String(contentsOfFile: "\(root)/\(name)", encoding: .utf8)
        return (name, text?.split(separator: "\n", omittingEmptySubsequences: false).map(String.init) ?? [])
      }
  }()
  private static let examples = shown(marked: "run").map { block in
    // An unknown name runs as a command, and so fails the example.
    let preparation = Preparations.byName[block.note.trimmingCharacters(in: .whitespaces)] ?? block.note
    return Example(place: block.place, preparation: preparation, steps: steps(of: block))
  }

  /// The block after a mark.
  struct Block {
    let place: String
    /// The text after the mark's word.
    let note: String
    let lines: [String]
    let output: [String]
  }

  /// The blocks in the manual, README.md and docs after a mark with this word.
  static func shown(marked word: String) -> [Block] {
    ManualPage.all.flatMap { page in
      found(in: page.lines, page.name, mark: (#".\" \#(word)"#, ""), block: (".Bd ", ".Ed"), unescaped)
    }
      + markdown.flatMap { page in
        found(in: page.lines, page.name, mark: ("<!-- \(word)", "-->"), block: ("```", "```")) { $0 }
      }
  }

  private static func found(
    in lines: [String], _ name: String, mark: (start: String, end: String),
    block: (start: String, end: String), _ text: (String) -> String
  ) -> [Block] {
    lines.indices.compactMap { index in
      guard lines[index].hasPrefix(mark.start), lines[index].hasSuffix(mark.end), index + 1 < lines.count,
        lines[index + 1].hasPrefix(block.start)
      else { return nil }
      let note = lines[index].dropFirst(mark.start.count).dropLast(mark.end.count)
      let shown = lines[(index + 2)...].prefix { $0 != block.end }
      let rest = lines[shown.endIndex...].dropFirst()
      return Block(
        place: "\(name):\(index + 1)", note: text(String(note)), lines: shown.map(text),
        output: rest.first == "```" ? Array(rest.dropFirst().prefix { $0 != "```" }) : [])
    }
  }

  /// A line of a page as its reader sees it.
  private static func unescaped(_ line: String) -> String {
    line.replacing(#"\&"#, with: "").replacing(#"\-"#, with: "-").replacing(#"\e"#, with: #"\"#)
  }

  private static func steps(of block: Block) -> [Step] {
    guard block.lines.contains(where: { $0.hasPrefix("$ ") }) else {
      return [Step(command: block.lines.joined(separator: "\n"), shown: block.output)]
    }
    return block.lines.reduce(into: []) { steps, line in
      if line.hasPrefix("$ ") {
        steps.append(Step(command: String(line.dropFirst(2))))
      } else if line.hasPrefix("> ") && steps.last?.shown == [] {
        steps[steps.count - 1].command += "\n" + line.dropFirst(2)
      } else if !steps.isEmpty {
        steps[steps.count - 1].shown.append(line)
      }
    }
  }
}

extension Example {
  /// Runs the example in its own home directory.
  ///
  /// - Returns: the shell's result, and the output of each step.
  func run(at url: String) throws -> (Program.Result, outputs: [(stdout: [String], stderr: [String])]) {
    let root = try ScratchDirectory()
    let home = root.url.appending(path: "home")
    try FileManager.default.createDirectory(at: home, withIntermediateDirectories: true)
    try Data(script(in: root.path).utf8).write(to: root.url.appending(path: "script"))
    var shell = Program("/bin/sh", ["-eu", root.url.appending(path: "script").path])
    let tools = URL(filePath: TestEnvironment.binary).deletingLastPathComponent().path
    shell.environment = [
      "HOME": home.path, "PATH": "\(tools):/usr/local/bin:/usr/bin:/bin", "AMQP_URL": url,
      "LC_ALL": "C.UTF-8", "TMPDIR": root.path, "STATE_DIRECTORY": "\(root.path)/state",
    ]
    let result = try shell.run()
    let outputs = steps.indices.map { number in
      (
        Self.lines(root.url.appending(path: "\(number).out")),
        Self.lines(root.url.appending(path: "\(number).err"))
      )
    }
    return (result, outputs)
  }

  private func script(in root: String) -> String {
    let steps = steps.enumerated().map { number, step in
      "{\n\(Self.atTerminalIfStatus(step.command))\n} >'\(root)/\(number).out' 2>'\(root)/\(number).err'\n"
    }
    // The script waits for its background jobs, and hangs if one does not exit.
    return "cd \"$HOME\"\n\(preparation)\n\(steps.joined())wait\n"
  }

  /// Gives a plain `workq status` a terminal, because the docs show the table that a person sees.
  private static func atTerminalIfStatus(_ command: String) -> String {
    guard command.wholeMatch(of: #/workq status( \w+)*/#) != nil else { return command }
    return "script -qec '\(command)' /dev/null </dev/null >screen; tr -d '\\r' <screen"
  }

  private static func lines(_ file: URL) -> [String] {
    let text = (try? Data(contentsOf: file)).map { String(decoding: $0, as: UTF8.self) } ?? ""
    var lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
    if lines.last == "" { lines.removeLast() }
    return lines
  }
}
