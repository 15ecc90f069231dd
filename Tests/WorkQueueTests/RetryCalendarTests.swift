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
    calendar.add(failed("a", attempts: 1), after: .seconds(10))
    calendar.remove(failed("a", attempts: 1))
    calendar.add(failed("a", attempts: 2), after: .seconds(20))
    #expect(calendar.scheduled() == 1)
  }

  @Test func `keeps a scheduled task when another task returns`() {
    var calendar = RetryCalendar()
    calendar.add(failed("a", attempts: 1), after: .seconds(10))
    calendar.remove(failed("b", attempts: 1))
    calendar.remove(failed("a", attempts: 2))
    #expect(calendar.scheduled() == 1)
  }

  @Test func `expects an overdue task for 10 s, and does not count it as scheduled`() {
    let now = Instant.now
    var calendar = RetryCalendar()
    calendar.add(failed("a", attempts: 1), after: .seconds(5))
    #expect(calendar.scheduled(after: now + .seconds(6)) == 0)
    #expect(calendar.next(grace: RetryCalendar.gracePeriod, after: now + .seconds(6)) != nil)
    #expect(calendar.next(grace: RetryCalendar.gracePeriod, after: now + .seconds(16)) == nil)
  }

  @Test func `expects scheduled retries when they are due within the given time`() throws {
    var calendar = RetryCalendar()
    let now = Instant.now
    #expect(calendar.next(by: .after(.seconds(3600))) == nil)
    #expect(calendar.next() == nil)
    calendar.add(Message(body: [1]), after: .seconds(100))
    calendar.add(Message(body: [2]), after: .seconds(10))
    #expect(calendar.next(by: .after(.seconds(20))) != nil)
    #expect(calendar.next(by: .after(.seconds(5))) == nil)
    let next = try #require(calendar.next())
    #expect(next > now + .seconds(10))
    #expect(next < now + .seconds(20))
    #expect(calendar.next(by: now + .seconds(50), after: now + .seconds(30)) == nil)
    #expect(calendar.next(by: now + .seconds(110), after: now + .seconds(30)) != nil)
    #expect(calendar.next(by: now + .seconds(3800), after: now + .seconds(200)) == nil)
  }
}
