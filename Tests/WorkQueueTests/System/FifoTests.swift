import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct FifoTests {
  @Test func `elements come in their order, and prepended ones first`() {
    var queue = Fifo(Array(0..<3000))
    for number in 0..<2000 { #expect(queue.popFirst() == number) }
    queue.append(3000)
    queue.prepend([-2, -1])
    queue.prepend([])
    #expect(queue.count == 1003)
    var remaining: [Int] = []
    while let element = queue.popFirst() { remaining.append(element) }
    #expect(remaining == [-2, -1] + Array(2000...3000))
    #expect(queue.isEmpty)
  }
}
