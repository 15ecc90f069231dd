import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct QueueFamilyTests {
  /// The current time is Friday, 2026-11-27, in seconds since 1970.
  private let now = 1_795_737_600

  @Test func `a queue family contains the queues of workers, publishers and version 1`() {
    let family = QueueFamily(
      workQueue: "q", retryDelays: [.seconds(10), .seconds(20)], delays: [.milliseconds(1500)], now: now)
    let members = family.includingAllRetryQueues.members.sorted()
    #expect(
      members.map(\.name) == [
        "q", "q.retry.10000ms", "q.retry.20000ms", "q.retry.10000", "q.retry.20000",
        "q.delay.1500ms.2026w48", "q.delay.1500", "q.failed",
      ])
    #expect(members.map(\.role) == [.work, .retry, .retry, .retry, .retry, .delay, .delay, .failed])
    let short = Duration.seconds(10)
    let long = Duration.seconds(20)
    let delay = Duration.milliseconds(1500)
    #expect(members.map(\.delay) == [nil, short, long, short, long, delay, delay, nil])
    #expect(members.map(\.variant) == [nil, nil, nil, "1.0", "1.0", "2026w48", "1.0", nil])
    #expect(
      QueueFamily(workQueue: "q", now: now).filtered(byRoles: .work, .delay).members.map(\.name) == ["q"])
    let other = QueueFamily(workQueue: "q", retryDelays: [short], failedQueue: "f", now: now)
    #expect(other.filtered(byRoles: .work, .failed).members.map(\.name) == ["q", "f"])
  }

  @Test func `a queue family has the queues of the list, each as what its name says`() {
    let names: Set = ["trouble", "q.retry.70000ms", "q.failed"]
    let family = QueueFamily(workQueue: "q", retryDelays: [.seconds(10)], registeredNames: names, now: now)
    #expect(family.members.sorted().map(\.name) == ["q", "q.retry.70000ms", "trouble", "q.failed"])
    #expect(family.members.sorted().map(\.role) == [.work, .retry, .failed, .failed])
  }

  @Test func `a queue family has a delay queue per week of the delay, and no week for a long delay`() {
    func names(_ delay: Duration) -> [String] {
      QueueFamily(workQueue: "q", delays: [delay], now: now).filtered(byRoles: .delay).members.map(\.name)
    }
    let weeks = ["2026w48", "2026w47", "2026w46"]
    #expect(names(.seconds(4 * 86_400)).first == "q.delay.345600000ms.2026w48")
    #expect(names(.seconds(4 * 86_400)).count == 2)
    let weeklyNames = weeks.prefix(2).map { "q.delay.432000000ms.\($0)" }
    #expect(names(.seconds(5 * 86_400)) == weeklyNames + ["q.delay.432000000"])
    #expect(
      names(.seconds(14 * 86_400)) == weeks.map { "q.delay.1209600000ms.\($0)" } + ["q.delay.1209600000"])
    #expect(names(.seconds(40 * 86_400)) == ["q.delay.3456000000ms", "q.delay.3456000000"])
  }

  @Test func `lists every delay of a retry, including those that only commands request`() {
    func delays(initial: Int, max: Int) -> [Int64] {
      var policy = RetryPolicy()
      policy.initialDelay = .seconds(initial)
      policy.maxDelay = .seconds(max)
      return policy.possibleDelays.map(\.components.seconds)
    }
    let usual = [10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600]
    let beyond = [
      5000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000, 1_000_000, 2_000_000, 5_000_000, 10_000_000,
      20_000_000, 50_000_000, 100_000_000, 200_000_000, 315_360_000,
    ]
    #expect(delays(initial: 10, max: 3600) == (usual + beyond).map(Int64.init))
    #expect(delays(initial: 7200, max: 7200).prefix(3) == [7200, 10_000, 20_000])
    #expect(delays(initial: 0, max: 5).prefix(4) == [0, 1, 2, 5])
  }
}
