import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct TraceContextTests {
  static let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
  private static let ids = "0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331"

  @Test(
    arguments: [
      parent, "00-\(ids)-00", "00-\(ids)-ff", "cc-\(ids)-01", "cc-\(ids)-01-what-comes-later",
    ])
  func `accepts a parent when it has the W3C format`(parent: String) {
    #expect(TraceContext(parent: parent, state: nil)?.parent == parent)
  }

  @Test(
    arguments: [
      "", "00", ids, "00-\(ids)", "ff-\(ids)-01", "00-\(ids)-01-more", "00-\(ids)-0", "00-\(ids)-0g",
      "00-00000000000000000000000000000000-b7ad6b7169203331-01",
      "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
      "00-0AF7651916CD43DD8448EB211C80319C-B7AD6B7169203331-01", " \(parent)", "cc-\(ids)-01-\n",
      "cc-\(ids)-01-\0", "cc-\(ids)-01.more",
    ])
  func `refuses a parent when it has another format`(parent: String) {
    #expect(TraceContext(parent: parent, state: "a=1") == nil)
  }

  @Test func `adds what a task does not have, and nothing if it has a parent`() {
    let both: FieldTable = ["traceparent": .text(Self.parent), "tracestate": .text("a=1")]
    let cases: [(initial: FieldTable?, expected: FieldTable)] = [
      (nil, both), (["traceparent": .text("mine")], ["traceparent": .text("mine")]),
      (["tracestate": .text("mine=1")], ["tracestate": .text("mine=1"), "traceparent": .text(Self.parent)]),
    ]
    for (initial, expected) in cases {
      var headers = initial
      TraceContext(parent: Self.parent, state: "a=1")?.add(to: &headers)
      #expect(headers == expected)
    }
  }
}
