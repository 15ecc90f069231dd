import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ProcessTableTests {
  private func entry(_ pid: Int32, parent: Int32, group: Int32) -> ProcessTable.Entry {
    ProcessTable.Entry(pid: pid, name: "sh", parent: parent, group: group, isZombie: false)
  }

  @Test func `finds the groups of descendants at any depth, and no other groups`() {
    let table = ProcessTable([
      entry(10, parent: 2, group: 10), entry(11, parent: 10, group: 10), entry(12, parent: 11, group: 12),
      // The parent of this process has ended, but its group is known.
      entry(13, parent: 2, group: 12), entry(14, parent: 13, group: 14),
      entry(20, parent: 2, group: 20), entry(21, parent: 20, group: 21),
    ])
    #expect(table.groups(below: [10]) == [12, 14])
    #expect(table.groups(below: [10, 12]) == [14])
    #expect(table.groups(below: [99]) == [])
  }

  @Test func `finds an orphan by its start ID, with its descendants`() {
    var orphan = entry(12, parent: 2, group: 12)
    orphan.orphanStartID = 3
    let table = ProcessTable([orphan, entry(13, parent: 12, group: 13), entry(20, parent: 2, group: 20)])
    #expect(table.groups(below: [10], startID: 3) == [12, 13])
    #expect(table.groups(below: [10], startID: 1) == [])
    #expect(table.groups(below: [10]) == [])
  }

  @Test(arguments: [("S", 1, false), ("Z", 1, true), ("Z", 4, false)])
  func `parses a status whose name looks like further fields`(state: String, threads: Int, isZombie: Bool) {
    let status = "17 (a) R 1 1 (b) \(state) 5 16 3 0 -1 4194304 82 0 0 0 0 0 0 0 20 0 \(threads) 0 7\n"
    let expected = ProcessTable.Entry(pid: 17, name: "a) R 1 1 (b", parent: 5, group: 16, isZombie: isZombie)
    #expect(ProcessTable.Entry(status: Array(status.utf8)) == expected)
    #expect(ProcessTable.Entry(status: Array(status.utf8.prefix(30))) == nil)
  }
}
