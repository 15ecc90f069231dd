package import AMQP
internal import SystemSupport

/// A reason why `workq wait` cannot be sure that no task is left, and why waiting longer would not help.
package enum WaitDoubt: Equatable {
  /// This number of the queue's consumers do not reply, and may hold tasks.
  case silentConsumers(Int, queue: String)
  /// Workers cannot be asked, or retry queues cannot be found or inspected.
  case unreadable(AMQPError)
  case interruptedConversion(UnfinishedConversion)
}

/// Decides from a series of counts when no task of some work queues is left; it does no I/O and reads no clock.
///
/// The queues are idle when every count has been empty for `idleDuration`, and a search at the end of that time has
/// found no further queue. One count is not enough, for three reasons:
///
/// 1. A task that moves from one queue or worker to the next can pass between the steps of a count.
/// 2. A worker adds a new retry queue to the registry about half a second after the first task went there.
/// 3. A worker replies only after its first second, and with `--count` it may no longer be a consumer by then.
struct IdleDetector {
  /// One count, with or without a search for further queues.
  struct Count {
    /// When the workers were asked.
    var time: Instant
    var workloads: [Workload]
    /// The names of the queues that were read.
    var queues: Set<String>
    /// Whether the count includes a search.
    var isSearch: Bool = false
    /// Why the last search may have missed queues, if it may.
    var searchError: AMQPError?
    /// Why workers cannot be asked, if they cannot.
    var refusal: AMQPError?
    /// Whether the broker has an alarm, so that a consumer may be silent only because its reply is held up.
    var hasAlarm: Bool = false
    /// Whether replies may be missing although no consumer is silent.
    var mayLackReplies: Bool = false
    /// Whether a reader may hold tasks, or the broker may hold due retries (`HiddenRetries`).
    var mayHideTasks: Bool = false
    /// The conversions that the last search has found.
    var conversions: [UnfinishedConversion] = []
  }

  enum Verdict: Equatable {
    /// Tasks are left, or it is too early to say.
    case keepCounting
    /// The owner must search for further queues, and then pass the count again.
    case needsSearch
    case idle
  }

  /// The least time from the first empty count to the last.
  static let idleDuration: Duration = .milliseconds(1200)
  /// How long a consumer may be silent before it is taken for one that never replies.
  static let maxSilence: Duration = .seconds(3)
  /// How long the registry may be unavailable, as it is for some seconds after a restart of the broker.
  static let maxRegistryOutage: Duration = .seconds(15)
  /// How many series of empty counts may begin with a search.
  ///
  /// Such a search saves a second series if there are new queues. But the broker logs each search, and a trickle of
  /// tasks can begin a series every second for hours.
  private static let maxOpeningSearches: Int = 3

  private var openingSearchCount: Int = 0
  /// The first count of the current series of empty counts.
  private var firstEmptyCount: Count?
  /// For each queue that has silent consumers, the time of the first count that has found them.
  private var silentSince: [String: Instant] = [:]
  private var searchFailsSince: Instant?
  /// What stands in the way of a certain result, according to the last count.
  private(set) var doubts: [WaitDoubt] = []

  /// Whether the last count was empty.
  var isConfirmingIdle: Bool { firstEmptyCount != nil }

  /// When the current series of empty counts began.
  var seriesStartTime: Instant? { firstEmptyCount?.time }

  /// Lets the current series of empty counts begin at `time`, unless it has begun later.
  mutating func postponeSeries(to time: Instant) {
    if let startTime = seriesStartTime { firstEmptyCount?.time = max(startTime, time) }
  }

  /// Ends the current series of empty counts, because they have missed tasks.
  mutating func abandonSeries() { firstEmptyCount = nil }

  /// Judges a count.
  mutating func evaluate(_ count: Count) -> Verdict {
    let previousDoubts = doubts
    let isSettled = updateDoubts(from: count)
    let isEmpty = !count.mayHideTasks && count.workloads.allSatisfy { !$0.hasTasks && $0.countError == nil }
    // If a consumer has just begun to reply, the earlier counts have not seen its tasks.
    if doubts != previousDoubts || firstEmptyCount?.queues != count.queues { firstEmptyCount = nil }
    guard isEmpty, isSettled else {
      firstEmptyCount = nil
      let mustRepeatSearch = isEmpty && count.searchError != nil && !count.isSearch && silentSince.isEmpty
      return mustRepeatSearch ? .needsSearch : .keepCounting
    }
    guard let firstEmptyCount else {
      if !count.isSearch, openingSearchCount < Self.maxOpeningSearches {
        openingSearchCount += 1
        return .needsSearch
      }
      firstEmptyCount = count
      return .keepCounting
    }
    guard count.time - firstEmptyCount.time >= Self.idleDuration else { return .keepCounting }
    return count.isSearch ? .idle : .needsSearch
  }

  /// Updates `doubts`, and returns false if something is unknown that may become known within a moment.
  private mutating func updateDoubts(from count: Count) -> Bool {
    doubts = count.refusal.map { [.unreadable($0)] } ?? []
    doubts += count.conversions.filter { $0.state == .interrupted }.map(WaitDoubt.interruptedConversion)
    var isSettled = !count.mayLackReplies && !count.conversions.contains { $0.state == .running }

    var silentCounts: [String: Int] = [:]
    // If the broker refuses the requests, every consumer is silent, and the refusal is the only doubt worth naming.
    for workload in count.workloads where count.refusal == nil {
      silentCounts.merge(workload.silentConsumerCounts, uniquingKeysWith: max)
    }
    silentSince = silentSince.filter { silentCounts[$0.key] != nil }
    for (queue, consumerCount) in silentCounts.sorted(by: { $0.key < $1.key }) {
      let since = count.hasAlarm ? count.time : silentSince[queue] ?? count.time
      silentSince[queue] = since
      if count.time - since >= Self.maxSilence {
        doubts.append(.silentConsumers(consumerCount, queue: queue))
      } else {
        isSettled = false
      }
    }

    guard let searchError = count.searchError else {
      searchFailsSince = nil
      return isSettled
    }
    let since = searchFailsSince ?? count.time
    searchFailsSince = since
    if searchError.isTransient, count.time - since < Self.maxRegistryOutage { return false }
    doubts.append(.unreadable(searchError))
    return isSettled
  }
}
