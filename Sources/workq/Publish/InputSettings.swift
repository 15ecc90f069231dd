internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The inputs for tasks that are not given as words.
struct InputSettings: Equatable {
  /// The delimiter of records; empty when each input is one task.
  var delimiter: [UInt8] = []
  /// "-" is stdin, as is an empty list.
  var files: [FilePath] = []
  var failedRecordsPath: FilePath?
  var isJSONLines = false
  /// Whether they are lines as people save them, and not any data between newlines.
  var isTextLines = false
  /// Whether the words are quoted for a shell.
  var quotesWords = false

  /// Whether an input may hold many tasks.
  var hasDelimiter: Bool { !delimiter.isEmpty }

  /// Whether an option names the input.
  var isSpecified: Bool { hasDelimiter || !files.isEmpty }

  /// Refuses words beside an option that names the input; files need an option each.
  func validate(taskWords words: [String]) throws(UsageError) {
    guard files.count(where: { $0 == "-" }) < 2 else { throw UsageError("stdin can be read only once") }
    guard !quotesWords || !words.isEmpty else {
      throw UsageError("--quote needs a task that is given as words")
    }
    guard isSpecified, let word = words.first else { return }
    throw UsageError(
      "the task was given twice: as words, and by an input option",
      advice: TaskWordAdvice.areFiles(words)
        ? "put -f before each file: -f \(Quoted.shellWord(word))"
        : "if an option is part of the task, put -- before the task")
  }

  /// Whether there may be more than one task.
  var isBatch: Bool { hasDelimiter || files.count > 1 }

  /// What the words or the options name; without any of them stdin, or else this body.
  func resolveInputs(
    taskWords words: [String], defaultBody body: String?, console: Console
  ) throws(Failure) -> [RecordReader.Input] {
    if !words.isEmpty {
      if !quotesWords, let note = TaskWordAdvice.note(onUnquoted: words) { console.terminalNote(note) }
      let words = quotesWords ? words.map(Quoted.shellWord) : words
      return [.record(Array(words.map(\.octets).joined(separator: [UInt8(ascii: " ")])))]
    }
    let isStandardInput = files == ["-"] || files.isEmpty && StandardStreams.stdinIsRedirected
    // Read completely before connecting: it may be empty, or slow.
    if !hasDelimiter, isStandardInput {
      let body = try StandardStreams.readStdin(allowsPartlyRead: files == ["-"], console: console)
      // `--file -` asks for the whole input as one task.
      if files.isEmpty, let note = InputAdvice.note(onSingleTask: body) { console.terminalNote(note) }
      return [.record(body)]
    }
    if !files.isEmpty { return files.map { $0 == "-" ? .standardInput : .file($0) } }
    if hasDelimiter { return [.standardInput] }
    // An unset variable in a cron job must not send a wrong task.
    guard let body else {
      throw Failure(.usage, message: "no task given (type it as words, or pass it on stdin; see --help)")
    }
    return [.record(Array(body.utf8))]
  }

  /// Checks that the files can be read, before anything is sent.
  ///
  /// - Returns: the sum of the inputs' sizes in bytes, if all are files.
  @discardableResult
  func checkFilesAndSumSizes() throws(Failure) -> Int? {
    guard !files.isEmpty else { return StandardStreams.remainingStdinSize }
    var total: Int? = 0
    for path in files {
      var (status, code) = (stat(), Int32(0))
      if path != "-" {
        if unsafe access(path.cString, R_OK) != 0 { code = errno }
        if unsafe stat(path.cString, &status) == 0, status.st_mode & S_IFMT == S_IFDIR { code = EISDIR }
      }
      guard code == 0 else {
        throw Failure(.noInput, message: "cannot read '\(path)': \(unsafe String(cString: strerror(code)))")
      }
      total = status.st_mode & S_IFMT == S_IFREG ? total.map { $0 + Int(status.st_size) } : nil
    }
    return total
  }

  /// The bytes of a text with escape sequences; nil when it is malformed.
  static func unescaped(_ text: [UInt8]) -> [UInt8]? {
    let escapes = Dictionary(uniqueKeysWithValues: zip(#"ntr0\"#.utf8, "\n\t\r\0\\".utf8))
    var (result, rest) = ([UInt8](), text[...])
    while var byte = rest.popFirst() {
      if byte == UInt8(ascii: "\\") {
        guard let letter = rest.popFirst() else { return nil }
        let digits = letter == UInt8(ascii: "x") ? rest.prefix(2) : []
        let isHex = digits.count == 2 && digits.allSatisfy { Unicode.Scalar($0).properties.isASCIIHexDigit }
        let number = isHex ? UInt8(String(decoding: digits, as: UTF8.self), radix: 16) : nil
        guard let value = number ?? escapes[letter] else { return nil }
        rest = rest.dropFirst(digits.count)
        byte = value
      }
      result.append(byte)
    }
    return result
  }
}
