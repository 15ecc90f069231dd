/// A first-in, first-out queue in which appending and popping take amortised constant time.
///
/// This type is in the module that uses it, because generic code is not specialised across modules. The unspecialised
/// code costs a worker a quarter of its CPU time.
struct Fifo<Element> {
  /// The number of empty entries that may stay at the front of a queue that still has elements, however few.
  private static var compactionThreshold: Int { 1024 }

  /// The elements from `head` on, preceded by the empty entries of popped elements.
  private var elements: [Element?]
  private var head: Int = 0

  init(_ elements: [Element] = []) {
    self.elements = elements
  }

  var count: Int { elements.count - head }
  var isEmpty: Bool { count == 0 }
  var first: Element? { head < elements.count ? elements[head] : nil }

  mutating func append(_ element: Element) { elements.append(element) }

  /// Inserts elements at the front of the queue, keeping their order.
  mutating func prepend(_ newElements: [Element]) {
    guard !newElements.isEmpty else { return }
    elements.replaceSubrange(..<head, with: newElements.map(Optional.some))
    head = 0
  }

  /// Removes and returns the elements that satisfy `predicate`; the remaining elements keep their order.
  mutating func remove(where predicate: (Element) -> Bool) -> [Element] {
    let all = elements[head...].compactMap { $0 }
    self = Fifo(all.filter { !predicate($0) })
    return all.filter(predicate)
  }

  mutating func popFirst() -> Element? {
    guard head < elements.count else { return nil }
    // The entry is emptied, because it would otherwise keep a message body in memory.
    guard let element = elements[head].take() else { return nil }
    head += 1
    // Reusing the empty entries costs less than growing the array.
    if isEmpty || (head > Self.compactionThreshold && head > elements.count / 2) {
      elements.removeFirst(head)
      head = 0
    }
    return element
  }
}
