@testable import WorkQueue

/// A search for readers whose finding the test sets.
final class FakeReaderFinder: ReaderFinder {
  var finding = ReaderFinding.noReader
  private(set) var isSearching = false
  private(set) var searchCount = 0

  func advance() -> ReaderFinding {
    if !isSearching { searchCount += 1 }
    isSearching = finding == .pending || finding == .reader
    return finding
  }

  func reset() { isSearching = false }
}
