internal import CSystem
internal import Glibc

/// An epoll(7) instance, which watches any number of descriptors for reading until they are removed.
final class PollGroup {
  /// The number of readable members that one epoll_wait(2) reports at most.
  private static let maxReadyCount: Int32 = 64

  /// The result of epoll_create1(2), which is negative if no descriptor was left; `insert(_:)` then fails.
  let descriptor: Int32 = csystem_poll_group()

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// Adds all of the descriptors or, after an error, none of them, and returns whether they were added.
  func insert(_ members: [Int32]) -> Bool {
    let wereAdded: Bool = members.allSatisfy { csystem_add_readable($0, descriptor) }
    if !wereAdded { remove(members) }
    return wereAdded
  }

  func remove(_ members: [Int32]) {
    for member in members { csystem_remove(member, descriptor) }
  }

  /// Returns whether any member was readable at the wait of an `EventLoop` that found `readyDescriptors`.
  func isReady(in readyDescriptors: DescriptorSet) -> Bool { readyDescriptors.contains(descriptor) }

  /// Calls `body` for up to `maxReadyCount` readable members; the next call reports the remaining members.
  func forEachReady(_ body: (Int32) -> Void) {
    var members = [Int32](repeating: 0, count: Int(Self.maxReadyCount))
    let count = unsafe csystem_readable(descriptor, &members, Self.maxReadyCount)
    for member in members.prefix(max(0, Int(count))) { body(member) }
  }
}
