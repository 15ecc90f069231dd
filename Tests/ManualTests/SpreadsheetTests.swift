import TestSupport
import Testing

/// Runs the recipe "Process a spreadsheet" with the text of its page.
@Suite(.live) struct SpreadsheetTests {
  @Test(arguments: ["classic", "quorum"])
  func `a row that the log has cut appears with its result`(type: String) throws {
    let recipe = Example.all.first {
      $0.place.hasPrefix("docs/recipes.md:") && $0.queues.contains("searches")
    }
    let result = try OwnVirtualHost().sh(
      """
      export WORKQ_QUEUE_TYPE=\(type)
      printf 'file;search for\\nmon.log;%05000d\\nmon.log;full\\n' 7 >searches.csv; echo 'disk full' >mon.log
      { \(try #require(recipe).steps.map(\.command).joined(separator: "\n")); } >/dev/null
      tail -n +2 results.csv | cut -c 1-45
      """)
    #expect(
      result.outputLines == [
        #""done","0","{""file"":""mon.log"",""search fo"#, #""done","1","mon.log","full""#,
      ])
  }
}
