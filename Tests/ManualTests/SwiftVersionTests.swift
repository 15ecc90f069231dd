import Foundation
import TestSupport
import Testing

/// The oldest Swift that workq promises is the one with which CI builds it.
@Suite(.live) struct SwiftVersionTests {
  private static func text(_ path: String) throws -> String {
    try String(contentsOfFile: "\(TestEnvironment.repository)/\(path)", encoding: .utf8)
  }

  private static func oldestVersion() throws -> Substring {
    try #require(text("Package.swift").firstMatch(of: /swift-tools-version: (\S+)/)).1
  }

  @Test(arguments: [
    "README.md", "CONTRIBUTING.md", "docs/install.md", "docs/containers.md", "Containerfile",
    ".github/workflows/test.yml",
    ".github/workflows/weekly.yml", ".github/workflows/release.yml",
  ])
  func `a page or an image names the version of the manifest`(path: String) throws {
    let named = try Self.text(path).matches(of: #/(?:swift:|Swift |swift\.org/install/\) )(\d+\.\d+)/#)
    let oldest = try Self.oldestVersion()
    #expect(Set(named.map(\.1)) == [oldest])
  }

  @Test(arguments: ["demo", "test"], ["5.10.1", "6.2.3"])
  func `make refuses an older Swift in one line`(target: String, version: String) throws {
    let result = try Self.run(["make", "--no-print-directory", target], withSwift: version)
    let oldest = try Self.oldestVersion()
    #expect(result.status != 0)
    #expect(result.output == "")
    #expect(
      result.error.split(separator: "\n").filter { !$0.hasPrefix("make: *** ") } == [
        "workq: Swift \(oldest) or later is needed, and PATH has \(version) (see https://www.swift.org/install/)"
      ])
  }

  @Test(arguments: ["6.3", "6.3.1", "6.4-dev", "6.10", "10.0"])
  func `the promised Swift and later ones are accepted`(version: String) throws {
    let result = try Self.run(["Tests/Scripts/install-packages", "--missing"], withSwift: version)
    #expect(result.status == 0, "\(result.error)")
  }

  @Test(arguments: [("6.3.1", "0", true), ("6.4", "0", false), ("6.30.1", "", false), ("6.4", "1", true)])
  func `the warnings of a later Swift are errors only with STRICT`(
    version: String, strict: String, areErrors: Bool
  ) throws {
    let result = try Self.run(
      ["make", "--dry-run", "lint", "build-tests", "STRICT=\(strict)"], withSwift: version)
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains("-warnings-as-errors") == areErrors)
    #expect(result.output.contains("lint --strict") == areErrors)
  }

  @Test(arguments: [("static", true, false), ("static", false, true), ("dynamic", false, false)])
  func `without dpkg, a build needs only the libraries`(link: String, hasArchives: Bool, isRefused: Bool)
    throws
  {
    let script = #"""
      tools=${PATH%%:*}
      for tool in bash dirname realpath sed sort uname xargs; do ln -s "$(command -v $tool)" "$tools"; done
      tool clang :; tool pkg-config "echo $tools"
      ! \#(hasArchives) || touch "$tools/librabbitmq.a" "$tools/libssl.a"
      PATH=$tools LINK=\#(link) exec Tests/Scripts/install-packages --build librabbitmq-dev
      """#
    let result = try Self.run(script: script, withSwift: "6.3")
    #expect(result.status == (isRefused ? 1 : 0), "\(result.error)")
    #expect(result.error.contains("LINK=dynamic") == isRefused)
  }

  /// Runs a script in which `tool NAME CODE` puts a program on the PATH.
  ///
  /// A link to true(1) would not do, because the coreutils of uutils choose their tool by the name of the link.
  private static func run(script: String, withSwift version: String) throws -> Program.Result {
    let tool = #"tool() { printf '#!/bin/sh\n%s\n' "$2" >"${PATH%%:*}/$1"; chmod +x "${PATH%%:*}/$1"; }"#
    return try run(["sh", "-ec", "\(tool)\n\(script)"], withSwift: version)
  }

  /// Runs a command in the repository, with a `swift` that only prints this version.
  private static func run(_ command: [String], withSwift version: String) throws -> Program.Result {
    let tools = try ScratchDirectory()
    // The shell writes the file. A child of another test could inherit a descriptor of this process, and cause ETXTBSY.
    let script = #"""
      printf '#!/bin/sh\necho "Swift version %s (swift-RELEASE)"\n' "$VERSION" >"$0/swift"
      chmod +x "$0/swift" && cd "$REPOSITORY" && PATH=$0:/usr/bin:/bin exec "$@"
      """#
    var program = Program("/bin/sh", ["-c", script, tools.path] + command)
    program.environment = [
      "PATH": "/usr/bin:/bin", "VERSION": version, "REPOSITORY": TestEnvironment.repository,
    ]
    return try program.run()
  }

  @Test(arguments: [true, false]) func `make chooses the native build system if Swift offers it`(
    isOffered: Bool
  ) throws {
    let script = #"""
      printf '#!/bin/sh\ncase $* in *native*) \#(isOffered) || exit 64; esac; echo "$@"\n' >"${PATH%%:*}/swift"
      exec make --silent build
      """#
    let result = try Self.run(script: script, withSwift: "6.4")
    #expect(result.output == (isOffered ? "build --build-system native\n" : "build\n"), "\(result.error)")
  }

  @Test(arguments: [true, false]) func `the release gets --icf only if the linker accepts it`(
    isAccepted: Bool
  ) throws {
    let script = #"tool swiftc \#(isAccepted); exec make --dry-run release"#
    let result = try Self.run(script: script, withSwift: "6.4")
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains("--icf=safe") == isAccepted)
  }

  @Test func `the packages of the libraries that a static OpenSSL names are installed`() throws {
    let script = #"""
      tool pkg-config 'echo -lssl -lcrypto -l:libjitterentropy.a -lz'
      tool dpkg-query 'case $* in *libssl-dev) echo installed; esac'
      tool id 'echo 0'; tool clang 'echo /'; tool apt-cache :; tool apt-get :
      exec Tests/Scripts/install-packages libssl-dev
      """#
    let result = try Self.run(script: script, withSwift: "6.3")
    #expect(result.error == "workq: installing zlib1g-dev libjitterentropy3-dev\n")
  }
}
