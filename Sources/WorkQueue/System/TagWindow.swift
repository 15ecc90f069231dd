/// A collection of elements with increasing tags, such as unconfirmed publishes or the tasks that a worker holds.
///
/// Elements are appended in the order of their tags, and removed in any order. Both operations take amortised constant
/// time while few elements are removed before older elements; otherwise a removal takes O(log n). The number of empty
/// slots is at most the number of elements plus `compactionThreshold`.
struct TagWindow<Element> {
  /// A tag with its element, which is nil after its removal.
  struct Slot {
    let tag: UInt64
    fileprivate(set) var element: Element?
  }

  /// The number of slots up to which empty slots are only dropped together with the last element.
  private static var compactionThreshold: Int { 1024 }

  /// The slots in the order of their tags.
  private(set) var slots: [Slot] = []
  /// The index of the first slot that has an element.
  private var head: Int = 0
  private(set) var count: Int = 0

  var isEmpty: Bool { count == 0 }

  /// The elements in the order of their tags.
  var elements: some Sequence<Element> { slots[head...].lazy.compactMap { $0.element } }

  /// The element with the lowest tag.
  var first: (tag: UInt64, element: Element)? {
    guard head < slots.count, let element = slots[head].element else { return nil }
    return (slots[head].tag, element)
  }

  /// Adds an element, whose tag must be higher than every other tag in the window.
  mutating func append(_ element: Element, tag: UInt64) {
    slots.append(Slot(tag: tag, element: element))
    count += 1
  }

  /// Removes and returns the element with a tag, if there is such an element.
  mutating func remove(_ tag: UInt64) -> Element? {
    guard let index = index(of: tag) else { return nil }
    guard let element = slots[index].element.take() else { return nil }
    didRemoveElement()
    return element
  }

  /// Removes and returns the element with the lowest tag, unless its tag is higher than `tag`.
  mutating func popFirst(upTo tag: UInt64) -> Element? {
    guard head < slots.count, slots[head].tag <= tag else { return nil }
    return remove(slots[head].tag)
  }

  /// Removes all elements, and returns them in the order of their tags.
  mutating func removeAll() -> [Element] {
    guard !isEmpty else { return [] }
    defer { self = TagWindow() }
    return Array(elements)
  }

  /// Finds the slot of a tag by a binary search.
  private func index(of tag: UInt64) -> Int? {
    guard head < slots.count, tag >= slots[head].tag else { return nil }
    // The first guess is right if the slots from `head` on have consecutive tags. Otherwise the slot is before it.
    var guess = head + Int(min(tag - slots[head].tag, UInt64(slots.count - 1 - head)))
    var low = head
    var high = guess
    while low <= high {
      if slots[guess].tag == tag { return guess }
      if slots[guess].tag < tag { low = guess + 1 } else { high = guess - 1 }
      guess = (low + high) / 2
    }
    return nil
  }

  private mutating func didRemoveElement() {
    count -= 1
    assert(count >= 0, "the count of elements is negative")
    while head < slots.count && slots[head].element == nil { head += 1 }
    if isEmpty || (slots.count > Self.compactionThreshold && slots.count > 2 * count) {
      slots.removeAll { $0.element == nil }
      head = 0
    }
  }
}
