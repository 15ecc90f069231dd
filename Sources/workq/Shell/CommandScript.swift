internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The script that a worker's command runs.
///
/// The script is the code of `sh -c CODE`, the file of `python3 FILE`, or a program that begins with `#!`.
struct CommandScript {
  /// The content of a script, which is parsed if it is for a POSIX shell and only searched otherwise.
  enum Source {
    case shell(ShellScript)
    case other(Language, text: [UInt8])
  }

  /// The names by which a language other than the shell's refers to the arguments and to stdin.
  struct Language {
    let firstArgument: String
    let argumentExpressions: [String]
    let stdinExpressions: [String]
  }

  /// How a script uses arguments, each case with the expression by which it does so.
  enum ArgumentUse: Equatable {
    /// The script needs its first argument.
    case first(String)
    /// The script takes whatever arguments there are, and so may need none.
    case all(String)
  }

  private static let languages: [String: Language] = [
    "node": Language(
      firstArgument: "process.argv[2]", argumentExpressions: ["process.argv"],
      stdinExpressions: ["stdin", "readFileSync(0"]),
    "perl": Language(
      firstArgument: "$ARGV[0]", argumentExpressions: ["@ARGV", "$ARGV["], stdinExpressions: ["STDIN", "<>"]),
    "php": Language(
      firstArgument: "$argv[1]", argumentExpressions: ["$argv"], stdinExpressions: ["STDIN", "php://stdin"]),
    "python": Language(
      firstArgument: "sys.argv[1]", argumentExpressions: ["sys.argv"],
      stdinExpressions: ["stdin", "input(", "open(0", "os.read(0"]),
    "ruby": Language(
      firstArgument: "ARGV[0]", argumentExpressions: ["ARGV"],
      stdinExpressions: ["STDIN", "$stdin", "gets", "ARGF"]),
  ]
  /// The programs that run the rest of their command line with the same stdin.
  private static let launchers: Set<String> = ["env", "ionice", "nice", "nohup", "stdbuf", "timeout"]
  /// The directories whose programs are not examined.
  ///
  /// Many system programs, such as Debian's psql(1), are scripts that pass their arguments and stdin to another
  /// program.
  private static let systemDirectories: [String] = ["/bin/", "/sbin/", "/usr/bin/", "/usr/sbin/"]
  /// The size of the largest file that is examined, which is limited so that the worker starts quickly.
  private static let maxFileSize: Int = 128 << 10

  let source: Source
  /// The name of the program that runs the script, such as "sh".
  let interpreter: String
  /// Whether the script is a word of the command line, as with `sh -c`.
  let isInline: Bool
  /// The words after the script.
  ///
  /// With `sh -c`, the first of these words becomes `$0`.
  let trailingWords: [String]

  /// Finds a command's script, or returns nil if it runs no script of a known language or the file cannot be read.
  init?(command: [String]) {
    let command = Self.withoutLaunchers(command)
    guard let program = command.first else { return nil }
    let arguments = command.dropFirst()
    var interpreter = Self.basename(of: program)
    let text: [UInt8]
    let options: [String]
    if Self.isInterpreter(interpreter) {
      let code = InlineCode(program: interpreter, arguments: arguments)?.arguments ?? []
      isInline = !code.isEmpty
      if let last = code.last {
        // Perl and Ruby join the values of several `-e`.
        text =
          InlineCode.posixShells.contains(interpreter) ? last.octets : code.joined(separator: "\n").octets
        trailingWords = Array(arguments.dropFirst(code.count))
      } else {
        let operands = arguments.drop { $0.hasPrefix("-") || $0 == "pipefail" }
        guard let file = operands.first, let content = Self.content(of: FilePath(bytes: file.octets).cString)
        else { return nil }
        text = content
        trailingWords = Array(operands.dropFirst())
      }
      options = Array(arguments.dropLast(trailingWords.count + 1))
    } else {
      // A program that cannot be found needs no advice, because `Work` reports that error.
      guard let path = try? ProgramPath.find(program.octets), !Self.isSystemProgram(path),
        let content = Self.content(of: path)
      else { return nil }
      options = Self.shebangWords(of: content)
      guard let name = options.map(Self.basename(of:)).first(where: Self.isInterpreter) else { return nil }
      interpreter = name
      text = content
      isInline = false
      trailingWords = Array(arguments)
    }
    self.interpreter = interpreter
    source =
      Self.language(of: interpreter).map { .other($0, text: text) }
      ?? .shell(ShellScript(text, shellOptions: options))
  }

  var shellScript: ShellScript? { if case .shell(let script) = source { script } else { nil } }

  /// How the script uses arguments, if it gets none and does not seem to read stdin.
  var missingArgument: ArgumentUse? {
    switch source {
    case .shell(let script):
      let argumentCount = trailingWords.count - (isInline ? 1 : 0)
      guard argumentCount <= 0, !script.mayRunWithoutArguments else { return nil }
      guard script.requiredArgument == "$1" else { return script.requiredArgument.map(ArgumentUse.all) }
      // A script that needs `$1` is refused without a run, so only its text can show that it may read stdin instead.
      return script.namesStandardInput ? nil : .first("$1")
    case .other(let language, let text):
      let readsStdin = language.stdinExpressions.contains { text.contains($0.utf8) }
      guard trailingWords.isEmpty, !readsStdin else { return nil }
      // `sys.argv[0]` is the name of a Python script, and not an argument.
      let code = text.replacing("sys.argv[0]".utf8, with: [])
      // Any other use, such as `len(sys.argv)`, may find out that the first argument is missing.
      let otherCode = code.replacing(language.firstArgument.utf8, with: [])
      if let expression = language.argumentExpressions.first(where: { otherCode.contains($0.utf8) }) {
        return .all(expression)
      }
      return otherCode == code ? nil : .first(language.firstArgument)
    }
  }

  /// Removes a prefix such as `nice -n 5` or `env NAME=VALUE` from a command.
  static func withoutLaunchers(_ command: [String]) -> [String] {
    var words = command[...]
    while let program = words.first, launchers.contains(basename(of: program)) {
      words = words.dropFirst().drop { $0.hasPrefix("-") || $0.contains("=") || $0.first?.isNumber == true }
    }
    return Array(words)
  }

  /// Returns the last component of a program's path.
  static func basename(of program: String) -> String { FilePath(bytes: program.octets).lastComponent }

  private static func isSystemProgram(_ path: [CChar]) -> Bool {
    systemDirectories.contains { path.starts(with: $0.utf8.map(CChar.init(bitPattern:))) }
  }

  private static func isInterpreter(_ name: String) -> Bool {
    InlineCode.posixShells.contains(name) || language(of: name) != nil
  }

  /// Returns the language of an interpreter, whose name may end in a version as in "python3.11".
  private static func language(of interpreter: String) -> Language? {
    languages[String(interpreter.prefix { !$0.isNumber })]
  }

  /// Returns the words of a first line such as `#!/bin/sh -e` or `#!/usr/bin/env python3`.
  private static func shebangWords(of text: [UInt8]) -> [String] {
    guard text.starts(with: "#!".utf8) else { return [] }
    let line = String(decoding: text.dropFirst(2).prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    return line.split(whereSeparator: \.isWhitespace).map { String($0) }
  }

  /// Reads a small regular file.
  ///
  /// Other kinds of file are not read, because reading a FIFO would take the script away from its interpreter.
  private static func content(of path: [CChar]) -> [UInt8]? {
    var status = stat()
    guard unsafe stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_size <= maxFileSize
    else { return nil }
    let bytes = Files.readBeginning(of: path, maxCount: Int(status.st_size))
    return bytes?.count == status.st_size ? bytes : nil
  }
}
