import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests how a program is found and started; `RunningCommandTests` checks its signals and its process group.
@Suite(.alone) final class SpawnerTests {
  private let root: ScratchDirectory
  private let nullDevice = open("/dev/null", O_RDWR | O_CLOEXEC)

  /// Creates directories that each have a file named `tool`.
  init() throws {
    root = try ScratchDirectory()
    let tools: [(directory: String, content: String, mode: mode_t)] = [
      ("forbidden", "#!/bin/sh\nexit 1\n", 0o644), ("broken", "#!/no/such/shell\n", 0o755),
      ("text", "exit 2\n", 0o755), ("good", "#!/bin/sh\nexit 7\n", 0o755),
      ("late", "#!/bin/sh\nexit 8\n", 0o755),
    ]
    for tool in tools {
      let directory = root.url.appending(path: tool.directory)
      try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
      try Data(tool.content.utf8).write(to: directory.appending(path: "tool"))
      try #require(chmod(directory.appending(path: "tool").path, tool.mode) == 0)
    }
  }

  deinit {
    close(nullDevice)
  }

  private func makeSpawner(searching directories: [String]) -> Spawner {
    let previousPath = getenv("PATH").map { String(cString: $0) } ?? ""
    defer { setenv("PATH", previousPath, 1) }
    setenv("PATH", directories.map { root.url.appending(path: $0).path }.joined(separator: ":"), 1)
    return Spawner(programName: Array("tool".utf8))
  }

  private func run(_ spawner: Spawner) throws -> RunResult {
    let pid = try spawner.spawn(
      Array("tool\0".utf8), environment: [], descriptors: [nullDevice, nullDevice, nullDevice])
    return RunResult(waitStatus: ChildProcess.reap(pid))
  }

  /// Returns the zombies among this process's children that have executed no program, and so have this thread's name.
  ///
  /// Other tests may have left zombies of other programs.
  private func unexecutedZombies() throws -> [String] {
    let name = try String(contentsOfFile: "/proc/thread-self/comm", encoding: .utf8).dropLast()
    return try FileManager.default.contentsOfDirectory(atPath: "/proc").filter { pid in
      let status = try? String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8)
      return status?.hasPrefix("\(pid) (\(name)) Z \(getpid()) ") == true
    }
  }

  @Test func `starts the first program in PATH that can be executed`() throws {
    let tooLong = String(repeating: "x/", count: 3000)
    let spawner = makeSpawner(searching: [
      "missing", "forbidden", "broken", "good/tool", tooLong, "good", "late",
    ])
    try expect(run(spawner), equals: .exited(7))
  }

  @Test func `searches PATH again at each start`() throws {
    let spawner = makeSpawner(searching: ["forbidden", "good"])
    try expect(run(spawner), equals: .exited(7))
    try #require(chmod(root.url.appending(path: "forbidden/tool").path, 0o755) == 0)
    try expect(run(spawner), equals: .exited(1))
  }

  @Test(arguments: [
    (["missing"], ENOENT), (["broken"], ENOENT), (["forbidden", "missing"], EACCES),
    (["text", "good"], ENOEXEC),
  ])
  func `says why no program could be executed, and leaves no zombie`(directories: [String], code: Int32)
    throws
  {
    let error = #expect(throws: SystemError.self) { try run(makeSpawner(searching: directories)) }
    #expect(error?.code == code)
    try expect(unexecutedZombies(), equals: [])
  }

  @Test func `passes on a descriptor that has its number already`() throws {
    let ends = try Files.makePipe()
    defer {
      close(ends.read)
      close(ends.write)
    }
    let arguments = "sh\0-c\0echo open >/proc/self/fd/\(ends.write)\0"
    let descriptors = Array(repeating: nullDevice, count: Int(ends.write)) + [ends.write]
    let pid = try Spawner(programName: Array("sh".utf8))
      .spawn(Array(arguments.utf8), environment: [], descriptors: descriptors)
    #expect(RunResult(waitStatus: ChildProcess.reap(pid)) == .exited(0))
    #expect(Files.read(100, from: ends.read) == Array("open\n".utf8))
  }
}
