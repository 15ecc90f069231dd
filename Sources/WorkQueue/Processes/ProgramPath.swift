internal import CSystem
internal import Glibc
package import SystemSupport

/// Finds the program that a name stands for, as exec(3) does.
package enum ProgramPath {
  /// The directories that exec(3) searches if PATH is not set.
  private static let defaultSearchPath: String = "/bin:/usr/bin"
  /// How many bytes of a script are read to find its `#!` line.
  private static let maxShebangLength: Int = 256
  /// A byte order mark and `#!`, in UTF-8 and in both forms of UTF-16.
  private static let markedShebangs: [[UInt8]] = [
    Array("\u{feff}#!".utf8), [0xff, 0xfe] + "#\0!\0".utf8, [0xfe, 0xff] + "\0#\0!".utf8,
  ]
  private static let lineEndAdvice: String =
    "its first line ends with CR LF: convert it, for example with dos2unix"
  /// The words that begin a shell's command, and for which no program exists.
  private static let shellBuiltins: [String] = [
    ".", "cd", "command", "eval", "exec", "exit", "export", "for", "if", "read", "set", "source", "ulimit",
    "umask", "while",
  ]
  private static let slash: UInt8 = UInt8(ascii: "/")

  /// Checks that a program can be executed and, if it is a script, that its interpreter exists.
  package static func checkExecutable(_ name: [UInt8]) throws(SystemError) {
    let path = try find(name)
    if missingInterpreter(of: path) != nil { throw SystemError(code: ENOENT) }
  }

  /// Returns advice for the user about a program that could not be executed.
  ///
  /// For `ENOENT`, the advice names a missing interpreter or shell, or says where the program was looked for. If the name
  /// is a command line, the advice shows `shellOperands` after `sh -c`, or else the word LINE.
  package static func hint(for name: [UInt8], error: SystemError, shellOperands: String? = nil) -> String? {
    // A command line can cause each of these errors, such as EACCES if PATH has a directory that the user may not search.
    let isLookupError: Bool = [ENOENT, ENOTDIR, ENAMETOOLONG, EACCES].contains(error.code)
    if isLookupError, !candidatePaths(for: name).contains(where: isRegularFile),
      let hint = shellHint(for: name, operands: shellOperands ?? "'LINE'")
    {
      return hint
    }
    if error.code == EACCES { return "is it a program? a script needs: chmod +x" }
    if error.code == ENOEXEC {
      let beginning: [UInt8] = (try? find(name)).map(readBeginning(of:)) ?? []
      if markedShebangs.contains(where: { beginning.starts(with: $0) }) {
        return "the script has a byte order mark before its #!: save it as UTF-8 without BOM"
      }
      let isBinary: Bool = beginning.contains(0)
      return isBinary
        ? "is it a program for another processor or system?" : "a script needs a first line like #!/bin/sh"
    }
    guard error.code == ENOENT else { return nil }
    if let path = try? find(name) {
      return missingInterpreter(of: path).map { interpreter in
        interpreter.last == UInt8(ascii: "\r")
          ? "the file exists, but \(lineEndAdvice)"
          : "the file exists: its first line names '\(String(decoding: interpreter, as: UTF8.self))'"
      }
    }
    guard let firstByte = name.first, firstByte != slash else { return nil }
    guard name.contains(slash) else { return "it is not in PATH: give its full path, or set PATH" }
    return FilePath.currentDirectory.map { "looked in \($0)" }
  }

  /// Returns advice about the name of a missing program, if a shell would understand that name.
  private static func shellHint(for name: [UInt8], operands: String) -> String? {
    let words: [ArraySlice<UInt8>] = name.split(separator: UInt8(ascii: " "))
    // Debian's sh is dash, which has no `source`.
    let shell: String = words.contains { $0.elementsEqual("source".utf8) } ? "bash" : "sh"
    let needsShell =
      "a command line needs a shell: \(shell) -c \(operands); if each task is a command line, use --shell"
    guard let firstWord = words.first else { return nil }
    // A directory such as "year=2024" or "my scripts" shows that the name is a mistyped path.
    let firstComponent: [UInt8] = Array(name.prefix { $0 != slash })
    if firstComponent.contains(where: "= ".utf8.contains),
      Files.fileType(at: FilePath(bytes: firstComponent)) == S_IFDIR
    {
      return nil
    }
    let isBuiltin: Bool = shellBuiltins.contains { $0.utf8.elementsEqual(firstWord) }
    let isAssignment: Bool = String(decoding: firstWord, as: UTF8.self).prefixMatch(of: #/\w+=/#) != nil
    let hasShellSyntax: Bool =
      name.first == UInt8(ascii: "~") || name.contains(where: "|&;<>$*`\"".utf8.contains)
    if isBuiltin || isAssignment || hasShellSyntax { return needsShell }
    guard words.count > 1 else { return nil }
    // The blank in a name such as "./my scripts/job" is part of a path.
    if firstWord.contains(slash), !isRegularFile(Array(firstWord)) { return nil }
    return "leave out the quotes around the program and its arguments; with them, \(needsShell)"
  }

  private static func isRegularFile(_ path: [UInt8]) -> Bool {
    Files.fileType(at: FilePath(bytes: path)) == S_IFREG
  }

  /// Returns advice about a script that exec(2) accepts, but for which env(1) looks for an interpreter with CR in its name.
  package static func hintForEnvScript(_ name: [UInt8]) -> String? {
    guard let path = try? find(name), let words = shebangWords(of: path), words.count > 1 else { return nil }
    let isEnv: Bool = words[0].split(separator: slash).last?.elementsEqual("env".utf8) == true
    // With the option -S, env takes CR for a blank.
    let isBrokenName: Bool = words[1].first != UInt8(ascii: "-") && words.last?.last == UInt8(ascii: "\r")
    return isEnv && isBrokenName ? lineEndAdvice : nil
  }

  /// Returns the path of the first executable file of this name in PATH, or the name itself if it contains a slash.
  ///
  /// The result is a C string. A script whose interpreter is missing is returned only if PATH has no better match.
  ///
  /// - Throws: Why no file can be executed. `EACCES` for any match takes precedence over `ENOENT`.
  package static func find(_ name: [UInt8]) throws(SystemError) -> [CChar] {
    guard !name.contains(slash) else { return try validatedExecutablePath(name) }
    var failure = SystemError(code: ENOENT)
    var firstBrokenScript: [CChar]?
    for candidate in candidatePaths(for: name) {
      do throws(SystemError) {
        let path = try validatedExecutablePath(candidate)
        // exec(3) continues its search after a script whose interpreter is missing.
        guard missingInterpreter(of: path) != nil else { return path }
        if firstBrokenScript == nil { firstBrokenScript = path }
      } catch {
        if error.code == EACCES { failure = error }
      }
    }
    if let firstBrokenScript { return firstBrokenScript }
    throw failure
  }

  /// Returns the paths at which exec(3) looks for a program, in the order in which it tries them.
  static func candidatePaths(for name: [UInt8]) -> [[UInt8]] {
    guard !name.isEmpty else { return [] }
    guard !name.contains(slash) else { return [name] }
    let directories = searchPath.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
    // An empty element of PATH means the current directory.
    return directories.map { $0.isEmpty ? name : Array($0) + [slash] + name }
  }

  private static var searchPath: [UInt8] {
    guard let value = unsafe getenv("PATH") else { return Array(defaultSearchPath.utf8) }
    return unsafe Array(UnsafeRawBufferPointer(start: value, count: strlen(value)))
  }

  /// Returns the first bytes of a file; nothing if the file cannot be read.
  private static func readBeginning(of path: [CChar]) -> [UInt8] {
    Files.readBeginning(of: path, maxCount: maxShebangLength) ?? []
  }

  /// Returns the words of a script's `#!` line; nil for any other file.
  private static func shebangWords(of path: [CChar]) -> [ArraySlice<UInt8>]? {
    let firstLine = readBeginning(of: path).prefix { $0 != UInt8(ascii: "\n") }
    let shebang = "#!".utf8
    guard firstLine.starts(with: shebang) else { return nil }
    return firstLine.dropFirst(shebang.count).split { " \t".utf8.contains($0) }
  }

  /// Returns the interpreter that a script's `#!` line names, if that interpreter does not exist.
  private static func missingInterpreter(of path: [CChar]) -> [UInt8]? {
    guard let words = shebangWords(of: path) else { return nil }
    let interpreter = words.first ?? []
    let exists = unsafe access(interpreter.map(CChar.init(bitPattern:)) + [0], F_OK) == 0
    return exists ? nil : Array(interpreter)
  }

  /// Returns a path as a C string if it names a regular file that this user may execute.
  private static func validatedExecutablePath(_ bytes: [UInt8]) throws(SystemError) -> [CChar] {
    let path = bytes.map(CChar.init(bitPattern:)) + [0]
    var status = stat()
    guard unsafe stat(path, &status) == 0 else { throw SystemError(code: errno) }
    guard status.st_mode & S_IFMT == S_IFREG else { throw SystemError(code: EACCES) }
    guard unsafe access(path, X_OK) == 0 else { throw SystemError(code: errno) }
    return path
  }
}
