import Foundation
import TestSupport
import Testing

/// Tests the options that only print a text; `HelpTests` checks the texts themselves.
@Suite(.live) struct HelpOptionTests {
  @Test(arguments: [(["publish", "--help"], "workq-publish"), ([], "workq-h")])
  func `prints the help`(arguments: [String], name: String) throws {
    let result = try Program.workq(arguments).run()
    #expect(result.status == 0)
    #expect(result.error == "")
    let file = "\(TestEnvironment.repository)/Tests/CommandTests/Help/\(name).txt"
    try expect(result.output, equals: String(contentsOfFile: file, encoding: .utf8))
  }

  @Test func `--version prints the versions of workq and rabbitmq-c`() throws {
    for arguments in [["-V"], ["publish", "--version"]] {
      let result = try Program.workq(arguments).run()
      #expect(result.status == 0)
      #expect(result.output.firstMatch(of: /^\d+\.\d+\.\d+(~dev)? \(rabbitmq-c \d+\.\d+\.\d+\)\n$/) != nil)
    }
  }
}
