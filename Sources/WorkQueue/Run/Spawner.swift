internal import CSystem
internal import Glibc
package import SystemSupport

/// Starts programs in a clean state, as a shell does, without anything of ours.
///
/// 1. A process group of its own, so that a terminal's Ctrl-C reaches only us, and we can kill the whole group.
/// 2. Every signal at its default and none blocked, regardless of what we inherited.
/// 3. No descriptors but those that it is given.
///
/// Without any, it runs as if the user had started it instead of us: in our process group, with our descriptors, and with the
/// signals ignored that our parent ignores (nohup).
///
/// posix_spawnp(3) does not copy our memory, and knows at once when a program cannot be executed.
enum Spawner {
  /// Starts a program, which is looked for in PATH.
  ///
  /// - Parameters:
  ///   - arguments: its arguments, each ended by a NUL; the first is its own name.
  ///   - environment: its variables, each ended by a NUL.
  ///   - descriptors: its stdin, stdout, stderr and further ones, in their order; empty for ours.
  /// - Returns: its pid, which is also the id of its own process group.
  /// - Throws: why it cannot be started or executed.
  static func spawn(
    _ arguments: [UInt8], environment: [UInt8], descriptors: [Int32] = []
  ) throws(SystemError) -> pid_t {
    var pid: pid_t = 0
    let code = unsafe csystem_start(
      &pid, arguments, arguments.count, environment, environment.count, descriptors, Int32(descriptors.count))
    guard code == 0 else { throw SystemError(code: code) }
    return pid
  }
}

/// Finds the program that a name stands for, as exec(3) does.
package enum ProgramPath {
  /// What exec(3) searches without PATH.
  private static let defaultSearchPath = "/bin:/usr/bin"

  /// - Throws: why a program cannot be executed; the interpreter that a script names must exist, too.
  package static func checkExecutable(_ name: [UInt8]) throws(SystemError) {
    let path = try find(name)
    if missingInterpreter(of: path) != nil { throw SystemError(code: ENOENT) }
  }

  /// What to know about a program that is missing: where it was looked for, or that only its interpreter is.
  package static func hint(for name: [UInt8], error: SystemError) -> String? {
    if error.code == EACCES { return "is it a program? a script needs: chmod +x" }
    guard error.code == ENOENT else { return nil }
    if let path = try? find(name) {
      return missingInterpreter(of: path).map { interpreter in
        interpreter.last == UInt8(ascii: "\r")
          ? "the file exists, but its first line ends with CR LF: convert it, for example with dos2unix"
          : "the file exists: its first line names '\(String(decoding: interpreter, as: UTF8.self))'"
      }
    }
    let slash = UInt8(ascii: "/")
    guard name.contains(slash), name.first != slash else { return nil }
    return FilePath.currentDirectory.map { "looked in \($0)" }
  }

  /// The interpreter that a script's first line names, if it does not exist.
  private static func missingInterpreter(of path: [CChar]) -> [UInt8]? {
    let file = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    let line = Files.read(256, from: file).prefix { $0 != UInt8(ascii: "\n") }
    guard line.starts(with: "#!".utf8) else { return nil }
    let blanks = " \t".utf8
    let interpreter = line.dropFirst(2).drop { blanks.contains($0) }.prefix { !blanks.contains($0) }
    return unsafe access(interpreter.map(CChar.init(bitPattern:)) + [0], F_OK) == 0 ? nil : Array(interpreter)
  }

  /// The path of the first executable file of this name in PATH, or the name itself if it is a path.
  ///
  /// - Throws: why none can be executed; a file that is not executable takes precedence over a missing one.
  package static func find(_ name: [UInt8]) throws(SystemError) -> [CChar] {
    let slash = UInt8(ascii: "/")
    guard !name.isEmpty else { throw SystemError(code: ENOENT) }
    guard !name.contains(slash) else { return try validatedExecutablePath(name) }
    let path = unsafe getenv("PATH").map {
      unsafe Array(UnsafeRawBufferPointer(start: $0, count: strlen($0)))
    }
    var (failure, broken) = (SystemError(code: ENOENT), nil as [CChar]?)
    for directory in (path ?? Array(defaultSearchPath.utf8)).split(
      separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
    {
      do throws(SystemError) {
        let found = try validatedExecutablePath(directory.isEmpty ? name : Array(directory) + [slash] + name)
        // exec(3) goes on after a script whose interpreter is missing.
        guard missingInterpreter(of: found) != nil else { return found }
        broken = broken ?? found
      } catch {
        if error.code == EACCES { failure = error }
      }
    }
    if let broken { return broken }
    throw failure
  }

  private static func validatedExecutablePath(_ path: [UInt8]) throws(SystemError) -> [CChar] {
    let path = path.map(CChar.init(bitPattern:)) + [0]
    var status = stat()
    guard unsafe stat(path, &status) == 0 else { throw SystemError(code: errno) }
    guard status.st_mode & S_IFMT == S_IFREG else { throw SystemError(code: EACCES) }
    guard unsafe access(path, X_OK) == 0 else { throw SystemError(code: errno) }
    return path
  }
}
