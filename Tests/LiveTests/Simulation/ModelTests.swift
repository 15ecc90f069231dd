import Foundation
import TestSupport
import Testing

@testable import struct simulate.Story

/// Checks the simulation's model of RabbitMQ, by comparing the outcomes of stories with those on a real broker.
@Suite(.live, .disabled(if: TestEnvironment.isSanitized, "a sanitizer replaces system calls, too"))
struct ModelTests {
  private static let directory = "\(TestEnvironment.repository)/Tests/Simulation/Compared"
  /// The stories that need not be repeated with each version of RabbitMQ.
  ///
  /// They requeue no task to a quorum queue and make no call, so they use nothing that has changed since 3.10.
  private static let sameOnAll = ["batch", "once", "publisher", "retry"].map { "\($0).story" }
  static let stories = TestEnvironment.fileNames(in: directory, suffix: ".story").filter {
    !(TestEnvironment.runsOnlyVersionTests && sameOnAll.contains($0))
  }

  @Test(.slow, .everyVersion, arguments: stories)
  func `a story ends in the model as it does with RabbitMQ`(name: String) throws {
    let path = "\(Self.directory)/\(name)"
    let story = try Story(text: String(contentsOfFile: path, encoding: .utf8))
    let broker = try story.hasAlarm ? DisposableBroker.get() : .shared
    let version = try broker.version
    let simulation = try runSimulator(["outcome", "\(version)", path])
    let model = simulation.output
    try #require(simulation.status == 0, "\(model)\(simulation.error)")
    let real = try StoryPlayer(story, at: broker).play()
    let errors = real.programs.map { "\($0.name): \($0.errorOutput)" }.joined()
    #expect(
      real.description + "\n" == model, "first RabbitMQ \(version), where the programs said:\n\(errors)")
  }
}
