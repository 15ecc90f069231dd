import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ScanChannelsTests {
  @Test(arguments: [(600_000, 2047, 2000), (600_000, 256, 4000), (3_000_000, 256, 12_000), (9000, 1, 9000)])
  func `no channel gets much more than its share of the tasks`(taskCount: Int, channelCount: Int, most: Int) {
    let channels = ScanChannels(isEnabled: true, singleAckCount: ScanChannels.manySingleAcks)
    var taskCounts = [0]
    var unreadCount = taskCount
    while unreadCount > 0 {
      let isFull = channels.isChannelFull(
        unackedCount: taskCounts[taskCounts.count - 1], unreadCount: unreadCount,
        furtherChannelCount: channelCount - taskCounts.count, hasManyConsumers: false)
      if isFull { taskCounts.append(0) }
      let prefetch = min(unreadCount, QueueScan.defaultMaxUsualPrefetch)
      taskCounts[taskCounts.count - 1] += prefetch
      unreadCount -= prefetch
    }
    #expect(taskCounts.max() == most)
    #expect(taskCounts.count <= channelCount)
  }
}
