import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ISOWeekTests {
  @Test(
    arguments: [
      (0, "1970w01"), (-1, "1970w01"), (-259_200, "1970w01"), (-259_201, "1969w52"),
      (345_599, "1970w01"), (345_600, "1970w02"), (1_795_824_000, "2026w48"),
      // Sunday 2021-01-03 and Monday 2021-01-04.
      (1_609_718_399, "2020w53"), (1_609_718_400, "2021w01"),
      // Monday 2024-12-30 belongs to 2025; Friday 2027-01-01 belongs to 2026, which has 53 weeks.
      (1_735_516_800, "2025w01"), (1_798_761_600, "2026w53"), (4_102_444_800, "2099w53"),
      (13_569_465_600, "2399w52"), (13_569_552_000, "2399w52"),
    ])
  func `a time belongs to its ISO week in UTC`(seconds: Int, week: String) {
    #expect(ISOWeek(secondsSince1970: seconds).description == week)
  }

  @Test func `lists weeks from the latest to the earliest without a gap`() {
    let first = ISOWeek(secondsSince1970: 1_609_718_399)
    let last = ISOWeek(secondsSince1970: 1_610_323_200)
    let weeks = ISOWeek.weeks(from: first, to: last)
    #expect(weeks.map(\.description) == ["2021w02", "2021w01", "2020w53"])
    #expect(ISOWeek.weeks(from: last, to: last) == [last])
  }
}
