import Foundation
import TestSupport
import Testing

@Suite(.live) struct MakeHelpTests {
  @Test func `make lists each described target once, and begins with the demo`() throws {
    let makefile = try String(contentsOfFile: "\(TestEnvironment.repository)/Makefile", encoding: .utf8)
    let described = makefile.matches(of: /\n([a-z-]+):.*## (.+)/).map { [$0.1, $0.2] }
    let help = try Program("/usr/bin/make", ["-C", TestEnvironment.repository]).succeed().output
    let listed = help.matches(of: /\n  make (\S+) +(.*)/).map { [$0.1, $0.2] }
    #expect(Set(listed) == Set(described))
    #expect(listed.count == described.count)
    #expect(listed.first?.first == "demo")
  }
}
