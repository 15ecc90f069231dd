/// A first-in, first-out queue; adding and removing cost O(1).
///
/// It is in the module that uses it: across modules it would not be specialised, which costs a worker a quarter of
/// its CPU time.
struct Fifo<Element> {
  private var elements: [Element?]
  private var head = 0

  init(_ elements: [Element] = []) {
    self.elements = elements
  }

  var count: Int { elements.count - head }
  var isEmpty: Bool { count == 0 }
  var first: Element? { head < elements.count ? elements[head] : nil }

  mutating func append(_ element: Element) { elements.append(element) }

  /// Inserts elements before all others, in their order.
  mutating func prepend(_ elements: [Element]) {
    guard !elements.isEmpty else { return }
    self.elements.replaceSubrange(..<head, with: elements.map(Optional.some))
    head = 0
  }

  /// Takes out the elements for which `isWanted` holds; the others keep their order.
  mutating func remove(where isWanted: (Element) -> Bool) -> [Element] {
    let all = elements[head...].compactMap { $0 }
    self = Fifo(all.filter { !isWanted($0) })
    return all.filter(isWanted)
  }

  mutating func popFirst() -> Element? {
    // It is taken out, so that a body does not stay in memory.
    guard head < elements.count, let element = elements[head].take() else { return nil }
    head += 1
    // The places are used again, which costs less than to make room.
    if isEmpty || head > 1024 && head > elements.count / 2 {
      elements.removeFirst(head)
      head = 0
    }
    return element
  }
}

/// Elements by their increasing tags: unconfirmed messages, or the tasks that a worker holds.
///
/// Elements are added in the order of their tags and removed in any order. Both cost O(1) while few are removed
/// before older ones, otherwise O(log n), amortised. Slots of removed elements are kept for at most as many as are
/// present, plus a thousand.
struct TagWindow<Element> {
  typealias Slot = (tag: UInt64, element: Element?)

  /// Up to this number of slots, those of removed elements are kept.
  private static var compactionThreshold: Int { 1024 }

  /// The slots before `head` are empty; the one at `head` is not.
  private(set) var slots: [Slot] = []
  private var head = 0
  private(set) var count = 0

  var isEmpty: Bool { count == 0 }

  /// In the order of their tags.
  var elements: some Sequence<Element> { slots[head...].lazy.compactMap { $0.element } }

  /// The element with the lowest tag.
  var first: (tag: UInt64, element: Element)? {
    guard head < slots.count, let element = slots[head].element else { return nil }
    return (slots[head].tag, element)
  }

  /// Adds an element; its tag is higher than all others.
  mutating func append(_ element: Element, tag: UInt64) {
    slots.append((tag, element))
    count += 1
  }

  mutating func remove(_ tag: UInt64) -> Element? {
    guard let index = index(of: tag), let element = slots[index].element.take() else { return nil }
    didRemoveElement()
    return element
  }

  /// Removes the element with the lowest tag, if that is `tag` or lower.
  mutating func popFirst(upTo tag: UInt64) -> Element? {
    head < slots.count && slots[head].tag <= tag ? remove(slots[head].tag) : nil
  }

  /// Removes all, in the order of their tags.
  mutating func removeAll() -> [Element] {
    guard !isEmpty else { return [] }
    defer { self = TagWindow() }
    return Array(elements)
  }

  private func index(of tag: UInt64) -> Int? {
    guard head < slots.count, tag >= slots[head].tag else { return nil }
    // The first guess is its index if no slot in between was dropped; otherwise it is before this.
    var guess = head + Int(min(tag - slots[head].tag, UInt64(slots.count - 1 - head)))
    var (low, high) = (head, guess)
    while low <= high {
      if slots[guess].tag == tag { return guess }
      if slots[guess].tag < tag { low = guess + 1 } else { high = guess - 1 }
      guess = (low + high) / 2
    }
    return nil
  }

  private mutating func didRemoveElement() {
    count -= 1
    while head < slots.count && slots[head].element == nil { head += 1 }
    if isEmpty || slots.count > Self.compactionThreshold && slots.count > 2 * count {
      slots.removeAll { $0.element == nil }
      head = 0
    }
  }
}
