internal import CSystem
internal import Glibc
internal import SystemSupport

/// Looks a host name up with getent(1), which can load the modules that a static program cannot; see `NameServices`.
///
/// The child's exit status is ignored, because a worker reaps all its children, and may be the first to do so.
final class GetentLookup {
  /// The only variables that the child gets, which configure the resolver and contain no password.
  private static let inheritedVariables: [String] = ["HOSTALIASES", "LOCALDOMAIN", "RES_OPTIONS"]
  private static let maxOutputSize: Int = 65_536

  /// The pipe from the child's stdout.
  let descriptor: Int32
  private let pid: pid_t
  private var output: [UInt8] = []

  /// Starts the child, and fails if getent cannot run.
  init?(host: String, options: [String]) {
    let null = unsafe open("/dev/null", O_RDWR | O_CLOEXEC)
    guard null >= 0 else { return nil }
    defer { close(null) }
    guard let pipe = try? Files.makePipe() else { return nil }
    defer { close(pipe.write) }
    let directories = "\(Self.variable("PATH") ?? ""):/usr/bin".split(separator: ":")
    let paths = Self.packed(directories.filter { $0.hasPrefix("/") }.map { "\($0)/getent" })
    let arguments = Self.packed(["getent"] + options + ["ahosts", "--", host])
    let environment = Self.packed(
      Self.inheritedVariables.compactMap { name in Self.variable(name).map { "\(name)=\($0)" } })
    let streams = [null, pipe.write, null]
    var pid: pid_t = 0
    let errorNumber = unsafe csystem_start_isolated(
      &pid, paths, paths.count, arguments, arguments.count, environment, environment.count, streams,
      Int32(streams.count), csystem_ignored_signals())
    guard errorNumber == 0 else {
      close(pipe.read)
      return nil
    }
    self.pid = pid
    descriptor = pipe.read
  }

  deinit {
    // Once the pipe is closed, the child may have been reaped, and its pid may be that of another process.
    if !isPipeClosed { kill(-pid, SIGKILL) }
    _ = csystem_reap(pid)
    close(descriptor)
  }

  private var isPipeClosed: Bool { isReady(descriptor, for: POLLHUP) }

  /// Reads the child's output without blocking, and returns the numeric addresses, or nil while the child is running.
  func pollAddresses() -> [String]? {
    let isComplete = isPipeClosed
    output += Files.read(Self.maxOutputSize, from: descriptor)
    guard isComplete || output.count >= Self.maxOutputSize else { return nil }
    let lines = String(decoding: output, as: UTF8.self).split(separator: "\n").map {
      $0.split(separator: " ")
    }
    return lines.filter { $0.dropFirst().first == "STREAM" }.map { String($0[0]) }
  }

  private static func variable(_ name: String) -> String? {
    unsafe getenv(name).map { unsafe String(cString: $0) }
  }

  private static func packed(_ strings: [String]) -> [UInt8] { strings.flatMap { Array($0.utf8) + [0] } }
}
