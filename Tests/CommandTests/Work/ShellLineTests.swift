import TestSupport
import Testing

@testable import workq

@Suite(.units) struct ShellLineTests {
  @Test func `quotes a word that zsh would replace with a path`() {
    let arguments = ["rm", "=ls", "a=b"].map { Array($0.utf8) }
    #expect(ShellLine.text(arguments: arguments, stdin: nil) == "rm '=ls' a=b")
  }
}
