package import AMQP
internal import Glibc
internal import SystemSupport

/// A queue in which tasks of a work queue wait, all for the same time, until the broker dead-letters them to it.
///
/// There is one per delay, because a queue expires only the task at its head. It is a quorum queue that dead-letters
/// at least once (RabbitMQ 3.10): it keeps a task until the work queue has confirmed it, so that a work queue that is
/// full, missing or on a stopped node delays the task and does not lose it.
package struct DelayQueue: Hashable, Sendable {
  /// What the tasks in it wait for.
  package enum Purpose: String, Sendable {
    /// The next attempt, after one that failed.
    case retry
    /// The first attempt (`publish --delay`).
    case delay
  }

  /// The type that is declared.
  package enum QueueType: String, Equatable, Sendable {
    /// A quorum queue that dead-letters at least once.
    case quorum
    /// A classic queue, which dead-letters at most once, for brokers without the former.
    case classic
  }

  /// The longest time that RabbitMQ accepts in a queue's arguments: ten years of 365 days.
  package static let maxDelay = Duration.seconds(3650 * 86_400)

  /// A longer delay has one queue for all weeks: a status would have to look at one for each week that it lasts.
  private static let maxDelayWithExpiry = Duration.seconds(35 * 86_400)
  /// Publishers use a queue's name for a week; the rest is a margin for publishers with a wrong clock.
  private static let expiryMargin = Duration.seconds(60 * 86_400)
  /// Delays are rounded up to a multiple of the longest of these steps that is at most 1 % of the delay.
  private static let roundingSteps: [Duration] = [
    .milliseconds(1), .milliseconds(10), .milliseconds(100), .seconds(1), .seconds(10), .seconds(60),
    .seconds(600), .seconds(3600), .seconds(86_400),
  ]

  package let workQueue: String
  package let purpose: Purpose
  /// How long a task waits in it, in milliseconds.
  package let delayMilliseconds: Int64
  /// The same as workq 1.0 counts it.
  private let legacyDelayMilliseconds: Int64
  /// The week in which tasks are published to it; nil for a queue that never expires.
  package let week: ISOWeek?

  /// The queue in which a task waits for its next attempt.
  ///
  /// There are few different retry delays, so these queues never expire.
  package static func retry(of workQueue: String, after delay: Duration) -> DelayQueue {
    DelayQueue(
      workQueue: workQueue, purpose: .retry, delayMilliseconds: delay.milliseconds,
      legacyDelayMilliseconds: delay.milliseconds, week: nil)
  }

  /// The queue in which a task waits that is published in `week` with a delay.
  ///
  /// Publishing does not renew a quorum queue's `x-expires`, and an expiring queue loses its tasks. So each week has
  /// its own queue, which expires long after all its tasks are due.
  package static func delay(of workQueue: String, by delay: Duration, in week: ISOWeek) -> DelayQueue {
    DelayQueue(
      workQueue: workQueue, purpose: .delay, delayMilliseconds: roundedDelay(delay).milliseconds,
      legacyDelayMilliseconds: delay.milliseconds, week: delay > maxDelayWithExpiry ? nil : week)
  }

  /// The delay after which a task is due that is published with this one: each delay needs a queue, so there must be
  /// few.
  package static func roundedDelay(_ delay: Duration) -> Duration {
    let step = (roundingSteps.last { $0 * 100 <= delay } ?? .milliseconds(1)).milliseconds
    let rounded = Duration.milliseconds((delay.milliseconds + step - 1) / step * step)
    return min(rounded, max(delay, maxDelay))
  }

  /// Whether a queue's name is that of a waiting queue.
  static func isDelayQueueName(_ name: String) -> Bool { DelayQueue(name: name) != nil }

  package var name: String {
    let week = week.map { ".\($0)" } ?? ""
    return "\(workQueue).\(purpose.rawValue).\(delayMilliseconds)ms\(week)"
  }

  /// The name of workq 1.0's queue for the same delay.
  package var legacyName: String { "\(workQueue).\(purpose.rawValue).\(legacyDelayMilliseconds)" }

  /// The queue as it is declared where there are quorum queues; elsewhere, as its `classic` form.
  package var declaration: Queue {
    makeDeclaration(
      name: name, delayMilliseconds: delayMilliseconds, expiryMargin: week == nil ? nil : Self.expiryMargin)
  }

  /// The queue as workq 1.0 declares it if classic is the default type.
  ///
  /// A delay queue expires an hour plus its delay after the last declare.
  var legacyDeclaration: Queue {
    makeDeclaration(
      name: legacyName, delayMilliseconds: legacyDelayMilliseconds,
      expiryMargin: purpose == .delay ? .seconds(3600) : nil
    ).asClassic
  }

  private func makeDeclaration(
    name: String, delayMilliseconds milliseconds: Int64, expiryMargin margin: Duration?
  ) -> Queue {
    var queue = Queue(
      name: name,
      arguments: [
        "x-message-ttl": .int64(milliseconds), "x-dead-letter-exchange": .text(""),
        // The virtual host's default type may be another.
        "x-dead-letter-routing-key": .text(workQueue), "x-queue-type": .text("quorum"),
        // Without the last one, the broker dead-letters at most once.
        "x-dead-letter-strategy": .text("at-least-once"), "x-overflow": .text("reject-publish"),
      ])
    if let margin {
      queue.arguments["x-expires"] = .int64(
        min(milliseconds + margin.milliseconds, Self.maxDelay.milliseconds))
    }
    return queue
  }
}

extension DelayQueue {
  /// The waiting queue of this name; nil for the name of another queue.
  package init?(name: String) {
    var parts = name.split(separator: ".", omittingEmptySubsequences: false)
    let week = parts.last.flatMap { ISOWeek($0) }
    if week != nil { parts.removeLast() }
    guard parts.count > 2, let time = parts.popLast(), time.hasSuffix("ms"),
      let milliseconds = Int64(time.dropLast(2)), (0...Self.maxDelay.milliseconds).contains(milliseconds),
      let purpose = parts.popLast().flatMap({ Purpose(rawValue: String($0)) })
    else { return nil }
    self.init(
      workQueue: parts.joined(separator: "."), purpose: purpose, delayMilliseconds: milliseconds,
      legacyDelayMilliseconds: milliseconds, week: week)
    guard self.name == name else { return nil }
  }

  /// The same for workq 1.0's name, which has no unit behind the delay.
  init?(legacyName formerName: String) { self.init(name: formerName + "ms") }
}

extension Queue {
  /// The same as a classic queue, without the arguments that only quorum queues have.
  package var asClassic: Queue {
    var queue = self
    for name in ["x-dead-letter-strategy", "x-overflow", "x-delivery-limit"] { queue.arguments[name] = nil }
    queue.arguments["x-queue-type"] = .text("classic")
    return queue
  }
}

/// A week of the ISO 8601 calendar, in UTC: it begins on a Monday and belongs to the year of its Thursday.
package struct ISOWeek: Hashable, Sendable, CustomStringConvertible {
  private static let (secondsPerDay, secondsPerWeek) = (86_400, 7 * 86_400)

  /// Weeks since the one with 1 January 1970, which was a Thursday.
  private let index: Int

  private init(index: Int) {
    self.index = index
  }

  /// The week that contains this moment, in seconds since 1970; it may be negative.
  package init(secondsSince1970 seconds: Int) {
    let sinceMonday = seconds + 3 * Self.secondsPerDay
    self.init(index: (sinceMonday - (sinceMonday < 0 ? Self.secondsPerWeek - 1 : 0)) / Self.secondsPerWeek)
  }

  /// The weeks from `first` to `last`, both included, the latest first.
  package static func weeks(from first: ISOWeek, to last: ISOWeek) -> [ISOWeek] {
    (min(first.index, last.index)...last.index).reversed().map(ISOWeek.init(index:))
  }

  /// The week with this description; nil for another text.
  init?(_ text: Substring) {
    let numbers = text.split(separator: "w").compactMap { Int32($0) }
    guard text.utf8.count == 7, numbers.count == 2 else { return nil }
    // The first week has 4 January; timegm(3) accepts days beyond a month's end.
    var date = unsafe tm()
    unsafe (date.tm_year, date.tm_mday) = (numbers[0] - 1900, 4 + 7 * (numbers[1] - 1))
    self.init(secondsSince1970: unsafe timegm(&date))
    guard description == text else { return nil }
  }

  /// For example "2026w48".
  package var description: String {
    // At noon: where TZ counts leap seconds, gmtime_r(3) subtracts them.
    var (thursday, date) = unsafe (time_t(index * Self.secondsPerWeek + Self.secondsPerDay / 2), tm())
    unsafe gmtime_r(&thursday, &date)
    let (year, week) = unsafe (date.tm_year + 1900, date.tm_yday / 7 + 1)
    return "\(year)w\(week < 10 ? "0" : "")\(week)"
  }
}
