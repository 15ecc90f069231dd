/// An ordered list of named AMQP values, such as a message's headers or a queue's arguments.
package struct FieldTable: Equatable, Sendable, ExpressibleByDictionaryLiteral {
  package struct Entry: Equatable, Sendable {
    package var name: String
    package var value: FieldValue

    package init(name: String, value: FieldValue) {
      self.name = name
      self.value = value
    }
  }

  package var entries: [Entry]

  package init(entries: [Entry] = []) {
    self.entries = entries
  }

  package init(dictionaryLiteral elements: (String, FieldValue)...) {
    entries = elements.map { Entry(name: $0.0, value: $0.1) }
  }

  /// The first value with this name.
  ///
  /// Setting a value replaces the first entry with the name, or appends an entry. Setting nil removes all entries with
  /// it.
  package subscript(name: String) -> FieldValue? {
    get { entries.first { $0.name == name }?.value }
    set {
      guard let newValue else {
        entries.removeAll { $0.name == name }
        return
      }
      if let index = entries.firstIndex(where: { $0.name == name }) {
        entries[index].value = newValue
      } else {
        entries.append(Entry(name: name, value: newValue))
      }
    }
  }
}
