import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RetryCalendarTests {
  private func failed(_ body: String, attempts: Int64) -> Message {
    var message = Message(body: Array(body.utf8))
    message.properties.headers = [TaskHeaders.attempts: .int64(attempts)]
    return message
  }

  @Test func `counts a task once when it is scheduled for another retry after its return`() {
    var calendar = RetryCalendar()
    calendar.add(failed("a", attempts: 1), of: "q", after: .seconds(10))
    calendar.remove(failed("a", attempts: 1), of: "q")
    calendar.add(failed("a", attempts: 2), of: "q", after: .seconds(20))
    #expect(calendar.scheduledCount() == 1)
  }

  @Test func `keeps a scheduled task when another task returns`() {
    var calendar = RetryCalendar()
    calendar.add(failed("a", attempts: 1), of: "q", after: .seconds(10))
    calendar.remove(failed("b", attempts: 1), of: "q")
    calendar.remove(failed("a", attempts: 2), of: "q")
    #expect(calendar.scheduledCount() == 1)
  }

  @Test func `does not expect the retries that have come back before their confirms`() {
    var calendar = RetryCalendar()
    for _ in 1...2 { calendar.remove(failed("a", attempts: 1), of: "q", hasUnconfirmedCopies: true) }
    for _ in 1...3 { calendar.add(failed("a", attempts: 1), of: "q", after: .zero) }
    #expect(calendar.scheduledCount(after: .past) == 1)
  }

  @Test(arguments: [true, false]) func `forgets many overdue retries unless it must keep them`(keeps: Bool) {
    var calendar = RetryCalendar()
    calendar.keepsOverdueRetries = keeps
    let start = Instant.now
    for second in 1...1001 {
      calendar.add(failed("\(second)", attempts: 1), of: "q", after: .zero, from: start + .seconds(second))
    }
    #expect(calendar.countsByQueue(dueBy: .never) == ["q": keeps ? 1001 : 10])
  }

  @Test func `expects an overdue task for 10 s, and does not count it as scheduled`() {
    let now = Instant.now
    var calendar = RetryCalendar()
    calendar.add(failed("a", attempts: 1), of: "q", after: .seconds(5))
    #expect(calendar.scheduledCount(after: now + .seconds(6)) == 0)
    #expect(
      calendar.nextExpectedTime(gracePeriod: RetryCalendar.drainGracePeriod, now: now + .seconds(6)) != nil)
    #expect(
      calendar.nextExpectedTime(gracePeriod: RetryCalendar.drainGracePeriod, now: now + .seconds(16)) == nil)
  }

  @Test func `expects scheduled retries when they are due within the given time`() throws {
    var calendar = RetryCalendar()
    let now = Instant.now
    #expect(calendar.nextExpectedTime(dueBy: .after(.seconds(3600))) == nil)
    #expect(calendar.nextExpectedTime() == nil)
    calendar.add(Message(body: [1]), of: "q", after: .seconds(100))
    calendar.add(Message(body: [2]), of: "q", after: .seconds(10))
    #expect(calendar.nextExpectedTime(dueBy: .after(.seconds(20))) != nil)
    #expect(calendar.nextExpectedTime(dueBy: .after(.seconds(5))) == nil)
    let next = try #require(calendar.nextExpectedTime())
    #expect(next > now + .seconds(10))
    #expect(next < now + .seconds(20))
    #expect(calendar.nextExpectedTime(dueBy: now + .seconds(50), now: now + .seconds(30)) == nil)
    #expect(calendar.nextExpectedTime(dueBy: now + .seconds(110), now: now + .seconds(30)) != nil)
    #expect(calendar.nextExpectedTime(dueBy: now + .seconds(3800), now: now + .seconds(200)) == nil)
  }

  @Test func `expects only the retries that were due during an outage for 200 s more`() {
    let start = Instant.now
    var calendar = RetryCalendar()
    for (body, seconds) in [("old", 5), ("due", 30), ("later", 500)] {
      calendar.add(failed(body, attempts: 1), of: "q", after: .seconds(seconds), from: start)
    }
    let now = start + .seconds(60)
    #expect(calendar.postponeRetries(dueSince: start + .seconds(20), now: now) == 1)
    #expect(
      calendar.nextExpectedTime(gracePeriod: RetryCalendar.drainGracePeriod, now: now) == now + .seconds(200))
    #expect(calendar.postponeRetries(dueSince: now, now: now + .seconds(100)) == 1, "after a second outage")
    calendar.remove(failed("due", attempts: 1), of: "q")
    #expect(calendar.scheduledCount(after: now) == 1)
  }
}
