import Foundation
import TestSupport
import Testing

/// Runs the recipe "Publish the files that are newer than the last run" repeatedly, after a first run with `a.pdf`.
@Suite(.live) struct NewerFilesTests {
  /// Returns the names of all published files after these commands and one more run of the recipe's script.
  private func publishedFiles(after commands: String) throws -> [String] {
    let recipe = try #require(Example.all.first { $0.steps[0].command.hasPrefix("cat >publish-new") })
    let listing = "workq work scans --drain --quiet --argument -- basename"
    let laterSteps = ["\(commands)\n./publish-new", listing].map { Example.Step(command: $0) }
    let host = try VirtualHost.take()
    let example = Example(
      place: recipe.place, preparation: recipe.preparation, steps: recipe.steps + laterSteps)
    let (result, outputs) = try example.run(at: host.url)
    try #require(result.status == 0, "\(outputs.flatMap(\.stderr))")
    try host.giveBack()
    return outputs[2].stdout
  }

  @Test func `a later run publishes only the new file, even if that has an old date`() throws {
    let files = try publishedFiles(after: "touch -d 2001-01-01 b.pdf; mv b.pdf scans")
    #expect(files == ["a.pdf", "b.pdf"])
  }

  @Test func `a new file is found if the directory is a symbolic link`() throws {
    let files = try publishedFiles(after: "mv scans uploads; ln -s uploads scans; touch scans/b.pdf")
    #expect(files == ["a.pdf", "b.pdf"])
  }

  @Test func `the next run publishes the file of a run that has not reached the broker`() throws {
    let failedRun = "if WORKQ_URL=amqp://127.0.0.1:1 ./publish-new; then exit 1; fi"
    let files = try publishedFiles(after: "touch scans/b.pdf; \(failedRun)")
    #expect(files == ["a.pdf", "b.pdf"])
  }
}
