import Foundation
import WorkQueue

/// Returns the name of the retry queue that a work queue uses for this delay.
public func retryQueue(of queue: String, after delay: Duration) -> String {
  DelayQueue.retry(of: queue, after: delay).name
}

/// Returns the name of the delay queue for tasks that are published with this delay in the current week.
public func delayQueue(of queue: String, by delay: Duration) -> String {
  let week = ISOWeek(secondsSince1970: Int(Date.now.timeIntervalSince1970))
  return DelayQueue.delay(of: queue, by: delay, in: week).name
}
