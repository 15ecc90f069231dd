/// The claims that a worker has heard for one queue, by the digests of their tasks.
///
/// All times are readings of `Listening.totalTime(at:)`, so a claim does not expire while its renewals cannot be heard.
struct ClaimTable {
  struct Entry {
    let claimantID: String
    let host: String
    let replyQueue: String
    /// Whether the claimant's attempt is over, so that the claimant is about to settle the task.
    let hasEnded: Bool
    let expiry: Duration
  }

  /// How long a claim lasts without a renewal, which is how long the death of a claimant delays its task.
  static let claimLifetime: Duration = .seconds(60)
  private static let maxCount: Int = 10_000

  private var entries: [String: Entry] = [:]
  /// The number of entries of each claimant; no count is zero.
  private var countsByClaimant: [String: Int] = [:]
  private var nextCleanUpTime: Duration = .zero

  var isEmpty: Bool { entries.isEmpty }
  var claimantCount: Int { countsByClaimant.count }

  func claim(to digest: String, at time: Duration) -> Entry? {
    entries[digest].flatMap { time < $0.expiry ? $0 : nil }
  }

  /// Remembers or renews a claim, unless the table is full.
  mutating func record(_ entry: Entry, for digest: String, at time: Duration) {
    removeExpiredClaims(at: time)
    if entries.count < Self.maxCount || entries[digest] != nil { replaceEntry(for: digest, with: entry) }
  }

  /// Forgets a claim, unless another claimant has made it.
  mutating func withdraw(_ digest: String, by claimantID: String) {
    if entries[digest]?.claimantID == claimantID { replaceEntry(for: digest, with: nil) }
  }

  /// Removes the expired claims, if that was not done within the lifetime of a claim.
  mutating func removeExpiredClaims(at time: Duration) {
    guard time >= nextCleanUpTime else { return }
    nextCleanUpTime = time + Self.claimLifetime
    for (digest, entry) in entries where entry.expiry <= time { replaceEntry(for: digest, with: nil) }
  }

  private mutating func replaceEntry(for digest: String, with entry: Entry?) {
    if let claimantID = entries[digest]?.claimantID, let count = countsByClaimant[claimantID] {
      countsByClaimant[claimantID] = count > 1 ? count - 1 : nil
    }
    if let entry { countsByClaimant[entry.claimantID, default: 0] += 1 }
    entries[digest] = entry
  }
}
