import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct DescriptorSetTests {
  @Test func `contains exactly the descriptors that were inserted since it was emptied`() {
    var set = DescriptorSet()
    let members: [Int32] = [0, 5, 63, 64, 1000]
    for descriptor in members.reversed() { set.insert(descriptor) }
    #expect((-70...2000).filter(set.contains) == members)
    set.removeAll()
    set.insert(65)
    #expect((-70...2000).filter(set.contains) == [65])
  }
}
