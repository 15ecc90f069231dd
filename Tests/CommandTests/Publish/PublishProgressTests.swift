import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct PublishProgressTests {
  private func line(_ published: Int, _ bytesRead: Int, _ totalBytes: Int?, seconds: Double) -> String {
    PublishProgress(totalBytes: totalBytes)
      .line(published: published, bytesRead: bytesRead, elapsed: .seconds(seconds))
  }

  @Test func `the progress line shows count, rate, percentage and remaining time as far as they are known`() {
    #expect(line(0, 0, nil, seconds: 0) == "0 published")
    #expect(line(12_345, 0, nil, seconds: 2) == "12,345 published, 6,172/s")
    #expect(line(50, 500, 1000, seconds: 10) == "50 published, 5/s, 50 %, 10 s left")
    #expect(line(50, 5, 1000, seconds: 10) == "50 published, 5/s, 0 %")
    #expect(line(50, 2000, 1000, seconds: 10) == "50 published, 5/s, 100 %, 0 s left")
    #expect(line(1, 0, 0, seconds: 0.2) == "1 published")
  }
}
