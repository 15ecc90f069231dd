import Foundation
import TestSupport
import Testing

/// Tests the Containerfile's image by assembling its root file system and running its program there.
@Suite(.live, .needsNamespaces, .needsStaticBuild) struct ContainerTests {
  /// The last stage of the Containerfile.
  private struct Image {
    private let directory: ScratchDirectory
    var root: URL { directory.url }
    private(set) var user = "0:0"
    private(set) var entryPoint: [String] = []

    /// Copies what the Containerfile copies; files of the build stage's system come from this system.
    init() throws {
      directory = try ScratchDirectory()
      let text = try String(contentsOfFile: "\(TestEnvironment.repository)/Containerfile", encoding: .utf8)
      let lines = text.split(separator: "\n").map { $0.split(separator: " ").map(String.init) }
      try FileManager.default.createDirectory(
        at: root.appending(path: "proc"), withIntermediateDirectories: true)
      let stage = try #require(lines.lastIndex { $0.first == "FROM" })
      #expect(lines[stage] == ["FROM", "scratch"])
      for line in lines[(stage + 1)...] {
        switch line[0] {
        case "COPY" where line[2].hasPrefix("--chown="):
          #expect(text.contains("mkdir \(line[3])\n"), "the source is an empty directory")
          try FileManager.default.createDirectory(
            atPath: root.path + line[4], withIntermediateDirectories: true)
          try Program("/bin/chown", [line[2].replacing("--chown=", with: ""), root.path + line[4]]).succeed()
        case "COPY" where line[1] == "--from=build": try copy(Self.path(inBuildStage: line[2]), to: line[3])
        case "COPY": try copy("\(TestEnvironment.repository)/\(line[1])/.", to: line[2])
        case "USER": user = line[1]
        case "ENTRYPOINT":
          let list = Data(line.dropFirst().joined(separator: " ").utf8)
          entryPoint = try #require(try JSONSerialization.jsonObject(with: list) as? [String])
        default: #expect(line[0].hasPrefix("#"), "\(line)")
        }
      }
    }

    private static func path(inBuildStage path: String) -> String {
      guard path.hasPrefix("/source/") else { return path }
      let isProgram = path == "/source/.build/release/workq"
      return isProgram ? TestEnvironment.binary : "\(TestEnvironment.repository)/\(path.dropFirst(8))"
    }

    private func copy(_ source: String, to path: String) throws {
      let target = "\(root.path)\(path)"
      let directory = path.hasSuffix("/") ? target : (target as NSString).deletingLastPathComponent
      try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
      try expect(
        Program("/bin/cp", ["--recursive", "--dereference", source, target]).run().status, equals: 0)
    }

    /// Returns a program that runs the entry point as a container engine does: as the image's user, with /proc mounted.
    ///
    /// With `isFirst`, the entry point is PID 1 of a namespace.
    func program(_ arguments: [String], isFirst: Bool = false) -> Program {
      let chroot = ["/usr/sbin/chroot", "--userspec=\(user)", root.path] + entryPoint + arguments
      let unshare =
        isFirst
        ? ["--pid", "--fork", "--kill-child", "--mount-proc=\(root.path)/proc"]
        : ["--mount", "/bin/sh", "-euc", "mount -t proc proc \"$0/proc\" && exec \"$@\"", root.path]
      var program = Program("/usr/bin/unshare", unshare + chroot)
      program.environment = ["PATH": "/usr/sbin:/usr/bin:/bin", "WORKQ_URL": Broker.shared.url]
      return program
    }
  }

  @Test func `publish and work run in the container image without other files`() throws {
    let image = try Image()
    let queue = freshQueue()
    try expect(image.program(["publish", "-q", queue, "task"]).run().status, equals: 0)
    let work = try image.program(
      ["work", "-q", queue, "--drain", "--pass-url", "--", "/usr/bin/workq", "publish", "-q", "\(queue).2"]
    ).run()
    #expect(work.status == 0, "\(work.error)")
    try expectWaiting(in: "\(queue).2", equals: 1)
  }

  @Test func `the container image has the third-party notices`() throws {
    let image = try Image()
    #expect(
      FileManager.default.fileExists(atPath: "\(image.root.path)/usr/share/doc/workq/THIRD-PARTY-NOTICES"))
  }

  @Test func `resolves host names and loads CA certificates in the container image`() throws {
    let image = try Image()
    try Data("127.0.0.1 broker.example\n".utf8).write(to: image.root.appending(path: "etc/hosts"))
    let named = try image.program(["status", "--url", "amqp://broker.example:1"]).run()
    #expect(named.status == 69)
    #expect(named.error.contains("onnection refused"), "\(named.error)")
    let secure = try image.program(["status", "--url", "amqps://broker.example:1"]).run()
    #expect(secure.status == 69)
    #expect(secure.error.contains("onnection refused"), "\(secure.error)")
  }

  @Test func `finishes its task and exits with 0 when it receives SIGTERM as PID 1`() throws {
    let image = try Image()
    let queue = freshQueue()
    try publish(["task .."], to: queue)
    let container = try image.program(["work", "-q", queue, "--fake"], isFirst: true).start()
    try container.waitForOutput("Received 'task ..'")
    try signal(container, SIGTERM)
    let result = try container.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains("[x] Done"))
    try expectEmpty(queue)
  }

  @Test func `a drain that SIGTERM cuts short exits with 143 as PID 1`() throws {
    let image = try Image()
    let queue = freshQueue()
    try publish([String(repeating: ".", count: 60)], to: queue)
    let arguments = ["work", "-q", queue, "--fake", "--drain", "--grace", "0"]
    let container = try image.program(arguments, isFirst: true).start()
    try container.waitForOutput("Received")
    try signal(container, SIGTERM)
    try expect(container.end().status, equals: 128 + SIGTERM)
  }

  @Test func `requeues its task and exits with 128+N when it receives a second signal as PID 1`() throws {
    let image = try Image()
    let queue = freshQueue()
    try publish([String(repeating: ".", count: 60)], to: queue)
    let container = try image.program(["work", "-q", queue, "--fake"], isFirst: true).start()
    try container.waitForOutput("Received")
    try signal(container, SIGTERM)
    try container.waitForError("press Ctrl-C again to stop now")
    // workq would ignore an earlier second signal as a duplicate of the first.
    usleep(150_000)
    try signal(container, SIGTERM)
    try expect(container.end().status, equals: 128 + SIGTERM)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `the worker of the compose file waits for its broker, keeps the order, and stops by itself`()
    throws
  {
    let image = try Image()
    let host = try OwnVirtualHost()
    let tasks = ["1", "2", "3", String(repeating: ".", count: 600)]
    try publish(tasks, to: "task_queue", at: host.broker)
    try host.workq("peek").succeed()
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    proxy.refuse(true)

    let compose = try String(
      contentsOfFile: "\(TestEnvironment.repository)/packaging/compose.yaml", encoding: .utf8)
    let command = try #require(compose.firstMatch(of: /command: (.*)/)).1
    var worker = try image.program(
      JSONDecoder().decode([String].self, from: Data(command.utf8)), isFirst: true)
    let port = host.broker.with(url: proxy.url(of: host.broker)).port
    for variable in compose.matches(of: #/- ([A-Z_]+)=(.*)/#) {
      worker.environment[String(variable.1)] = String(variable.2).replacing(
        ":5672", with: ":\(port)/\(host.name)")
    }
    try Data("127.0.0.1 broker\n".utf8).write(to: image.root.appending(path: "etc/hosts"))
    let container = try worker.start()
    try container.waitForError("trying again")
    proxy.refuse(false)
    try container.waitForOutput("Received '...")
    #expect(container.output.matches(of: /Received '(.)/).map { String($0.1) } == ["1", "2", "3", "."])
    try signal(container, SIGTERM)
    try expect(container.end(within: 10).status, equals: 0)
    try expectWaiting(in: "task_queue", at: host.broker, equals: 1)
  }

  @Test func `the error of the default spool names the option, with which the image's directory works`()
    throws
  {
    let image = try Image()
    var publish = image.program(["publish", "--url", "amqp://127.0.0.1:1", "task", "--spool"])
    publish.environment["HOME"] = "/"
    let result = try publish.run()
    #expect(result.status == 73)
    #expect(result.error.hasSuffix("(for another directory, use --spool=DIR)\n"), "\(result.error)")
    publish.arguments.append("--spool=/var/lib/workq/spool")
    try publish.succeed()
  }

  @Test(arguments: [("overlay", 1), ("volume", 0)])
  func `a spool on an overlay gets one warning, even with --quiet`(directory: String, count: Int) throws {
    let scratch = try ScratchDirectory()
    let script = """
      mount -t tmpfs layers "$1"; cd "$1"; mkdir lower upper work overlay volume
      mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay overlay
      "$0" publish -q \(freshQueue()) --quiet --spool=\(directory)/spool not stored
      seq 2500 | "$0" publish --lines --quiet --url amqp://127.0.0.1:1 --spool=\(directory)/spool
      """
    let arguments = ["--mount", "sh", "-euc", script, TestEnvironment.binary, scratch.path]
    let result = try Program("/usr/bin/unshare", arguments).succeed()
    #expect(result.error.ranges(of: "mount a volume").count == count, "\(result.error)")
  }

  /// Signals PID 1 of the namespace, as a container engine does.
  private func signal(_ container: RunningProgram, _ number: Int32) throws {
    let path = "/proc/\(container.pid)/task/\(container.pid)/children"
    let child = try String(contentsOfFile: path, encoding: .utf8).split(separator: " ").first.flatMap {
      Int32($0)
    }
    kill(try #require(child), number)
  }
}
