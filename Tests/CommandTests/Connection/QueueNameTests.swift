import TestSupport
import Testing

@testable import workq

@Suite(.units) struct QueueNameTests {
  @Test(arguments: ["mail", "my queue", "O'Brien", "workers'", "注文　一", "amq.gen-x", "a:b/c%d", "👩‍🔧"])
  func `accepts the names that people give`(name: String) {
    #expect(QueueName.validationError(for: name) == nil)
  }

  @Test(arguments: [
    ("mail\r", #"a queue's name contains an invisible character: 'mail\r' (remove it)"#),
    ("\"mail\"", #"a queue's name contains a quotation mark: '"mail"' (remove it)"#),
    ("'mail'", #"a queue's name contains a quotation mark: "'mail'" (remove it)"#),
    ("“mail”", "a quotation mark"),
    ("mail\t", "an invisible character"), ("mail\n", "an invisible character"),
    ("mail ", "a space at its end"),
    (" mail", "a space at its start"), ("my\u{a0}mail", "an invisible character"),
    ("\u{feff}mail", "an invisible character"), ("ma\u{200b}il", "an invisible character"),
    ("a\u{1b}b", "an invisible character"), ("", "a queue's name is empty"),
    (String(repeating: "é", count: 128), "has 256 bytes"),
  ])
  func `names the character that does not belong into a name`(name: String, reason: String) {
    let error = QueueName.validationError(for: name)
    #expect(error?.contains(reason) == true, "\(error ?? "")")
  }
}
