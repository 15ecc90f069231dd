internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The options that say where `publish` and `call` read their tasks, and how that input is split into records.
struct InputSettings: Equatable {
  /// The bytes that end a record, which are empty if each input is one task.
  var delimiter: [UInt8] = []
  /// The files of `--file`, where "-" stands for stdin.
  ///
  /// Stdin is also the input if the list is empty.
  var files: [FilePath] = []
  /// The file of `--failed-to`.
  var failedRecordsPath: FilePath?
  /// Whether each record is a JSON object that describes a task (`--jsonl`).
  var isJSONLines: Bool = false
  /// Whether each input is a table, whose rows are the records (`--csv`).
  var isCSV: Bool = false
  /// The value of `--csv`, or nil if each table shows its separator.
  var csvSeparator: UInt8?
  /// Whether the records are lines as an editor saves them (`--lines`), and not arbitrary bytes between newlines.
  var isTextLines: Bool = false
  /// Whether the words of a task are quoted for a shell (`--quote`).
  var quotesWords: Bool = false

  /// Whether each input is split into records.
  var hasDelimiter: Bool { !delimiter.isEmpty }

  /// Whether an option names the input or says how to split it.
  var isSpecified: Bool { hasDelimiter || !files.isEmpty }

  /// Whether there may be more than one task.
  var isBatch: Bool { hasDelimiter || files.count > 1 }

  /// How tables are read, or nil without `--csv`.
  var csvOptions: CSVOptions? {
    isCSV ? CSVOptions(separator: csvSeparator, keepsText: failedRecordsPath != nil) : nil
  }

  /// Checks that the input options agree with each other and with the words on the command line.
  ///
  /// Words are refused beside an input option, even if they name files, because each file needs its own `--file`.
  func validate(taskWords words: [String], hasQueueOption: Bool) throws(UsageError) {
    guard files.count(where: { $0 == "-" }) < 2 else { throw UsageError("stdin can be read only once") }
    guard !quotesWords || !words.isEmpty else {
      throw UsageError("--quote needs a task that is given as words")
    }
    guard isSpecified, let word = words.first else { return }
    let advice =
      if isCSV, Self.separator(from: word) != nil {
        "if it is the separator, write --csv=\(Quoted.shellWord(word))"
      } else if TaskWordAdvice.areFiles(words), isTextLines {
        "for one task per name: printf '%s\\n' \(Quoted.shellWord(word))\(words.count > 1 ? " …" : "") | workq …; "
          + "for the lines in the files, put -f before each file: -f \(Quoted.shellWord(word))"
      } else if TaskWordAdvice.areFiles(words) {
        "put -f before each file: -f \(Quoted.shellWord(word))"
      } else if words.count == 1, !hasQueueOption, QueueName.validationError(for: word) == nil {
        "if it is the queue, write -q \(Quoted.shellWord(word))"
      } else {
        "if an option is part of the task, put -- before the task"
      }
    throw UsageError("the task was given twice: as words, and by an input option", advice: advice)
  }

  /// Chooses the inputs, and prints a note at a terminal if they are probably not what the user meant.
  ///
  /// The input is the words, or else what the options name, or else a redirected stdin, or else `defaultBody`.
  ///
  /// - Important: If stdin is a single task, this method blocks until it has read all of stdin.
  func loadInputs(
    taskWords words: [String], defaultBody: String?, console: Console
  ) throws(Failure) -> [RecordReader.Input] {
    if !words.isEmpty {
      if !quotesWords, let note = TaskWordAdvice.note(onUnquoted: words) { console.terminalNote(note) }
      let words = quotesWords ? words.map(Quoted.shellWord) : words
      return [.record(Array(words.map(\.octets).joined(separator: [UInt8(ascii: " ")])))]
    }
    let isStandardInput = files == ["-"] || (files.isEmpty && StandardStreams.stdinIsRedirected)
    // A single task is read completely before the connection is opened, because stdin may be empty or slow.
    if !hasDelimiter, isStandardInput {
      let body = try StandardStreams.readStdin(allowsPartlyRead: files == ["-"], console: console)
      // `--file -` gets no note, because it asks explicitly for the whole input as one task.
      if files.isEmpty, let note = InputAdvice.note(onSingleTask: body) { console.terminalNote(note) }
      return [.record(body)]
    }
    if !files.isEmpty { return files.map { $0 == "-" ? .standardInput : .file($0) } }
    if hasDelimiter { return [.standardInput] }
    // The words may be missing because a variable in a cron job is unset, and that must not publish a wrong task.
    guard let defaultBody else {
      throw Failure(.usage, message: "no task given (type it as words, or pass it on stdin; see --help)")
    }
    return [.record(Array(defaultBody.utf8))]
  }

  /// Checks that all files can be read, before anything is published.
  ///
  /// - Returns: The total size of the inputs in bytes, or nil unless all inputs are regular files.
  @discardableResult
  func checkFilesAndSumSizes() throws(Failure) -> Int? {
    guard !files.isEmpty else { return StandardStreams.remainingStdinSize }
    let sizes: [Int?] = try files.map(Self.checkedSize)
    return sizes.contains(nil) ? nil : sizes.compactMap(\.self).reduce(0, +)
  }

  /// With `--csv`, reads the inputs that can be read twice, to refuse a table before anything is published.
  func checkTables() throws(Failure) {
    guard var options = csvOptions else { return }
    options.onlyChecks = true
    var inputs: [RecordReader.Input] = []
    for path in files.isEmpty ? ["-"] : files {
      if path == "-", StandardStreams.remainingStdinSize != nil { inputs.append(.standardInput) }
      if try Self.checkedSize(of: path) != nil { inputs.append(.file(path)) }
    }
    let stdinOffset = inputs.contains(.standardInput) ? lseek(STDIN_FILENO, 0, SEEK_CUR) : nil
    // Warnings are about rows, and come when the rows are read.
    let reader = CSVReader(inputs, options: options) { _ in }
    while Signals.stopSignal == nil {
      let result = reader.next()
      if case .unreadable(_, let error) = result {
        throw Failure(ExitStatus(error.kind), message: error.fullDescription)
      }
      if case .wouldBlock(let descriptor) = result { RecordReader.wait(for: descriptor) }
      if result == .end { break }
    }
    if let stdinOffset, lseek(STDIN_FILENO, stdinOffset, SEEK_SET) < 0 {
      throw Failure(.ioError, message: "cannot rewind stdin: \(SystemError(code: errno).description)")
    }
  }

  /// Returns the separator that a value of `--csv` names, or nil if the value is invalid.
  static func separator(from value: String) -> UInt8? {
    guard let bytes = unescaped(value.octets), bytes.count == 1 else { return nil }
    return CSVOptions.isValidSeparator(bytes[0]) ? bytes[0] : nil
  }

  /// Returns the size of a regular file in bytes, or nil for "-" and for other kinds of files.
  ///
  /// - Throws: A failure if the file is not readable, or is a directory.
  private static func checkedSize(of path: FilePath) throws(Failure) -> Int? {
    guard path != "-" else { return nil }
    var error: SystemError?
    if unsafe access(path.cString, R_OK) != 0 { error = SystemError(code: errno) }
    let status = Files.status(of: path)
    if status?.fileType == S_IFDIR { error = SystemError(code: EISDIR) }
    if let error { throw Failure(.noInput, message: "cannot read '\(path)': \(error.description)") }
    return status.flatMap { $0.isRegularFile ? Int($0.st_size) : nil }
  }

  /// Decodes the escape sequences `\n`, `\t`, `\r`, `\0`, `\\` and `\xHH`, or returns nil if the text has another one.
  static func unescaped(_ text: [UInt8]) -> [UInt8]? {
    let bytesByLetter = Dictionary(uniqueKeysWithValues: zip(#"ntr0\"#.utf8, "\n\t\r\0\\".utf8))
    var bytes: [UInt8] = []
    var unread = text[...]
    while var byte = unread.popFirst() {
      if byte == UInt8(ascii: "\\") {
        guard let letter = unread.popFirst() else { return nil }
        let digits = letter == UInt8(ascii: "x") ? unread.prefix(2) : []
        let isHex = digits.count == 2 && digits.allSatisfy { Unicode.Scalar($0).properties.isASCIIHexDigit }
        let hexValue = isHex ? UInt8(String(decoding: digits, as: UTF8.self), radix: 16) : nil
        guard let value = hexValue ?? bytesByLetter[letter] else { return nil }
        unread = unread.dropFirst(digits.count)
        byte = value
      }
      bytes.append(byte)
    }
    return bytes
  }
}
