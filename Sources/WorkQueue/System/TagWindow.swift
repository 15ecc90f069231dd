/// A collection of elements with increasing tags, such as unconfirmed publishes or the tasks that a worker holds.
///
/// Elements are appended in the order of their tags, and removed in any order. Both operations take amortised constant
/// time while few elements are removed before older elements; otherwise a removal takes O(log n). The number of empty
/// entries is at most the number of elements plus `compactionThreshold`.
struct TagWindow<Element> {
  /// A tag with its element, which is nil after its removal.
  struct Entry {
    let tag: UInt64
    fileprivate(set) var element: Element?
  }

  /// The number of entries up to which empty entries are only dropped together with the last element.
  private static var compactionThreshold: Int { 1024 }

  /// The entries in the order of their tags.
  private(set) var entries: [Entry] = []
  /// The index of the first entry that has an element.
  private var head: Int = 0
  private(set) var count: Int = 0

  var isEmpty: Bool { count == 0 }

  /// The elements in the order of their tags.
  var elements: some Sequence<Element> { entries[head...].lazy.compactMap { $0.element } }

  /// The element with the lowest tag.
  var first: (tag: UInt64, element: Element)? {
    guard head < entries.count, let element = entries[head].element else { return nil }
    return (entries[head].tag, element)
  }

  /// Adds an element, whose tag must be higher than every other tag in the window.
  mutating func append(_ element: Element, tag: UInt64) {
    entries.append(Entry(tag: tag, element: element))
    count += 1
  }

  /// Puts an element in the place of the one with this tag.
  mutating func replace(_ tag: UInt64, with element: Element) {
    guard let index = index(of: tag), entries[index].element != nil else {
      preconditionFailure("no element has the tag")
    }
    entries[index].element = element
  }

  /// Removes and returns the element with a tag, if there is such an element.
  mutating func remove(_ tag: UInt64) -> Element? {
    guard let index = index(of: tag) else { return nil }
    guard let element = entries[index].element.take() else { return nil }
    didRemoveElement()
    return element
  }

  /// Removes and returns the element with the lowest tag, unless its tag is higher than `tag`.
  mutating func popFirst(upTo tag: UInt64) -> Element? {
    guard head < entries.count, entries[head].tag <= tag else { return nil }
    return remove(entries[head].tag)
  }

  /// Removes all elements, and returns them in the order of their tags.
  mutating func removeAll() -> [Element] {
    guard !isEmpty else { return [] }
    defer { self = TagWindow() }
    return Array(elements)
  }

  /// Finds the entry of a tag by a binary search.
  private func index(of tag: UInt64) -> Int? {
    guard head < entries.count, tag >= entries[head].tag else { return nil }
    // The first guess is right if the entries from `head` on have consecutive tags. Otherwise the entry is before it.
    var guess = head + Int(min(tag - entries[head].tag, UInt64(entries.count - 1 - head)))
    var low = head
    var high = guess
    while low <= high {
      if entries[guess].tag == tag { return guess }
      if entries[guess].tag < tag { low = guess + 1 } else { high = guess - 1 }
      guess = (low + high) / 2
    }
    return nil
  }

  private mutating func didRemoveElement() {
    count -= 1
    assert(count >= 0, "the count of elements is negative")
    while head < entries.count && entries[head].element == nil { head += 1 }
    if isEmpty || (entries.count > Self.compactionThreshold && entries.count > 2 * count) {
      entries.removeAll { $0.element == nil }
      head = 0
    }
  }
}
