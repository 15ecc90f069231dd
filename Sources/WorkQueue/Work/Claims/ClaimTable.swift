/// The claims that a worker has heard for one queue, by the digests of their tasks.
///
/// All times are readings of `Listening.totalTime(at:)`, so a claim does not expire while its renewals cannot be heard.
struct ClaimTable {
  struct Entry {
    let runnerID: String
    let host: String
    let replyQueue: String
    /// Whether the runner's attempt is over, so that the runner is about to settle the task.
    let hasEnded: Bool
    let expiry: Duration
  }

  /// How long a claim lasts without a renewal, which is how long the death of a runner delays its task.
  static let claimLifetime: Duration = .seconds(60)
  private static let maxCount: Int = 10_000

  private var entries: [String: Entry] = [:]
  /// The number of entries of each runner; no count is zero.
  private var countsByRunner: [String: Int] = [:]
  private var nextCleanUpTime: Duration = .zero

  var isEmpty: Bool { entries.isEmpty }
  var runnerCount: Int { countsByRunner.count }

  func claim(to digest: String, at time: Duration) -> Entry? {
    entries[digest].flatMap { time < $0.expiry ? $0 : nil }
  }

  /// Remembers or renews a claim, unless the table is full.
  mutating func record(_ entry: Entry, for digest: String, at time: Duration) {
    removeExpiredClaims(at: time)
    if entries.count < Self.maxCount || entries[digest] != nil { replaceEntry(for: digest, with: entry) }
  }

  /// Forgets a claim, unless another runner has made it.
  mutating func withdraw(_ digest: String, by runnerID: String) {
    if entries[digest]?.runnerID == runnerID { replaceEntry(for: digest, with: nil) }
  }

  /// Removes the expired claims, if that was not done within the lifetime of a claim.
  mutating func removeExpiredClaims(at time: Duration) {
    guard time >= nextCleanUpTime else { return }
    nextCleanUpTime = time + Self.claimLifetime
    for (digest, entry) in entries where entry.expiry <= time { replaceEntry(for: digest, with: nil) }
  }

  private mutating func replaceEntry(for digest: String, with entry: Entry?) {
    if let runnerID = entries[digest]?.runnerID, let count = countsByRunner[runnerID] {
      countsByRunner[runnerID] = count > 1 ? count - 1 : nil
    }
    if let entry { countsByRunner[entry.runnerID, default: 0] += 1 }
    entries[digest] = entry
  }
}
