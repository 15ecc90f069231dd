import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct LeftoversTests {
  private func process(_ pid: Int32, _ name: String, parent: Int32 = 9, isZombie: Bool = false)
    -> ProcessTable.Entry
  {
    ProcessTable.Entry(pid: pid, name: name, parent: parent, group: 10, isZombie: isZombie)
  }

  @Test func `names the topmost program, whichever child it runs at the moment`() {
    let processes = [process(11, "sleep"), process(13, "convert", parent: 12), process(12, "job")]
    #expect(Leftovers(processes) == .program(name: "job"))
    #expect(Leftovers([process(11, "job"), process(12, "sleep", parent: 11)]) == .program(name: "job"))
  }

  @Test func `a process that has ended does not count`() {
    #expect(Leftovers([process(11, "sleep"), process(12, "job", isZombie: true)]) == .sleep)
    #expect(Leftovers([process(12, "job", isZombie: true)]) == .zombies)
  }

  @Test func `a process that the table does not show may be work`() {
    #expect(Leftovers([]) == .program(name: nil))
  }
}
