import Foundation
import TestSupport
import Testing

/// Tests `make install` and `make uninstall` in a checkout of an ordinary user, who also runs them with sudo.
@Suite(.live, .enabled(if: geteuid() == 0, "only root can act as two users")) struct InstallTests {
  private let directory: ScratchDirectory

  /// Makes a checkout with a placeholder for the release build, and a system in which only `/home` is the user's.
  init() throws {
    directory = try ScratchDirectory()
    let script = """
      cd "$0"; mkdir -p checkout/.build/release system/etc system/home; chmod -R 755 system
      install -m755 /dev/null checkout/.build/release/workq
      cd "$1"; cp -R --parents Makefile *.md docs man completions packaging Sources/workq/Version.swift "$0/checkout"
      chown -R \(Program.ordinaryUserID) "$0/checkout" "$0/system/home"
      """
    try Program("/bin/sh", ["-ec", script, directory.path, TestEnvironment.repository]).succeed()
  }

  /// Returns a program that runs a script in the checkout, as root and with the strictest umask.
  private func sh(_ script: String) -> Program {
    let preparation = #"umask 077; cd "$0/checkout"; export DESTDIR="$0/system"; "#
    return Program("/bin/sh", ["-ec", preparation + script, directory.path])
  }

  @Test(arguments: [
    "true",
    // These are the notes that workq 2.9.1 leaves.
    "mv .build/created-directories.0 .build/created-directories",
    "cat .build/created-directories.0 >.build/created-directories; rm .build/created-directories.0",
  ])
  func `a user installs and uninstalls in silence after root, and root's notes survive`(change: String) throws
  {
    try sh("make install; \(change)").succeed()
    for target in ["install", "install", "uninstall"] {
      try expect(sh("make \(target) PREFIX=/home/.local").unprivileged().succeed().error, equals: "")
    }
    try sh("make uninstall").succeed()
    let remains = try FileManager.default.subpathsOfDirectory(atPath: "\(directory.path)/system")
    #expect(remains.sorted() == ["etc", "home"])
  }

  @Test func `a user's own installation leaves out etc in silence`() throws {
    try expect(sh("make install PREFIX=/home/.local").unprivileged().succeed().error, equals: "")
    try expect(directory.names(in: "system/etc"), equals: [])
  }

  @Test func `all users can read what root installs, but an existing directory keeps its mode`() throws {
    try sh("mkdir ../system/etc/workq; make install").succeed()
    let closed = try sh("find ../system .build/created-directories* ! -perm -o=r").succeed()
    #expect(closed.outputLines == ["../system/etc/workq"])
  }

  @Test func `an uninstall in a new checkout leaves no directory of root's`() throws {
    try sh("rm -r .build; make uninstall").succeed()
    #expect(try !directory.names(in: "checkout").contains(".build"))
  }
}
