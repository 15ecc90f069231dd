import TestSupport
import Testing

/// Tests the helper with which other tests find a count in a message.
@Suite(.units) struct WholeNumbersTests {
  @Test(arguments: [
    ("3 done", "3 done"), ("1 parked, 3 done", "3 done"), ("13 done\n3 done", "3 done"),
    ("removed 3.", "removed 3"), ("removed 3, 4 left", "removed 3"), ("13 done", " done"),
  ])
  func `finds a text that splits no number`(message: String, text: String) {
    #expect(message.containsWhole(text))
  }

  @Test(arguments: [
    ("13 done", "3 done"), ("1,003 done", "3 done"), ("1,300 done", "300 done"), ("0.3 s", "3 s"),
    ("removed 30", "removed 3"), ("removed 3,000", "removed 3"), ("4 done", "3 done"),
  ])
  func `does not accept another number`(message: String, text: String) {
    #expect(!message.containsWhole(text))
  }
}
