import Foundation
import TestSupport
import Testing

/// Tests how the static program uses getent, which is a script here; `packaging/try-desktop` has the real modules.
@Suite(.live, .needsNamespaces, .needsStaticBuild) struct NameServiceTests {
  private let scratch: ScratchDirectory
  private let queue = freshQueue("names")

  init() throws { scratch = try ScratchDirectory() }

  /// Runs a subcommand where /etc/hosts knows `listed.example`, and getent records its call and then runs a script.
  private func run(_ line: String, host: String, sources: String = "files mdns4_minimal", getent: String)
    throws -> Program.Result
  {
    let script = #"""
      cd "$1"; echo "hosts: $2" >nsswitch.conf; echo 127.0.0.1 localhost listed.example >hosts; : >calls
      mount --bind nsswitch.conf /etc/nsswitch.conf; mount --bind hosts /etc/hosts
      printf '#!/bin/sh\necho "$@" $(readlink /proc/$$/fd/[02]) $(env | grep guest) >>calls\n%s\n' "$3" >getent
      chmod +x getent; PATH=$1:$PATH exec "$0" \#(line)
      """#
    let arguments = ["--mount", "sh", "-euc", script, TestEnvironment.binary, scratch.path, sources, getent]
    let broker = Broker.shared.with(url: Broker.shared.url.replacing("127.0.0.1", with: host))
    return try Program("/usr/bin/unshare", arguments).at(broker).run()
  }

  private func text(_ name: String) throws -> String {
    try String(decoding: scratch.bytes(name), as: UTF8.self)
  }

  @Test func `a worker tries all addresses of getent, which gets no password and may fail`() throws {
    try publish(["task"], to: queue)
    let getent = "echo 127.0.0.2 STREAM pi.local; echo 127.0.0.2 DGRAM; echo '127.0.0.1   STREAM '; exit 1"
    let result = try run("work \(queue) --count 1 -- cat", host: "pi.local", getent: getent)
    #expect(result.output == "task", "\(result.error)")
    try expect(
      Set(text("calls").split(separator: "\n")),
      equals: ["--no-addrconfig ahosts -- pi.local /dev/null /dev/null"])
  }

  @Test(arguments: [
    ("listed.example", "myhostname", true), ("listed.example", "files dns", false),
    ("listed.example", "files dns # myhostname", true), ("listed.example", "dns files", true),
    ("localhost", "myhostname", false), ("127.0.0.1", "myhostname", false),
  ])
  func `the built-in look-up answers if getent is not needed, or finds nothing`(
    host: String, sources: String, isCalled: Bool
  ) throws {
    let result = try run("publish -q \(queue) task", host: host, sources: sources, getent: "exit 2")
    #expect(result.status == 0, "\(result.error)")
    try expect(text("calls").isEmpty, equals: !isCalled)
  }

  @Test func `a getent that refuses --no-addrconfig runs again without it`() throws {
    let result = try run(
      "declare \(queue)", host: "pi.local", getent: "[ $1 = ahosts ] && echo 127.0.0.1 STREAM")
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `a getent that hangs is killed at the deadline`() throws {
    let result = try run(
      "status --connect-timeout 3s", host: "pi.local", getent: "printf $$ >pid; exec sleep 600")
    #expect(result.error.contains("no name server answered in time"), "\(result.error)")
    try expect(isAlive(text("pid")), equals: false)
  }
}
