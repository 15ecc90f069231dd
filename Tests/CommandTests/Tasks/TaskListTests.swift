import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct TaskListTests {
  private static let uuid = "0b5c4a1e-7d55-4d1f-9e0e-0c7b1a8f5b3a"

  private func task(_ body: String = "resize cat.jpg", id: String = uuid, stderr: String? = nil) -> Delivery {
    CommandTests.task(Array(body.utf8)) {
      $0.messageID = id
      $0.headers = [
        "x-workq-attempts": .int64(5), "x-workq-reason": .text("exit status 2"),
        "x-workq-last-failure": .timestamp(1000),
      ]
      $0.headers?["x-workq-stderr"] = stderr.map { .text($0) }
    }
  }

  private func lines(_ tasks: [Delivery], width: Int?, sections: [String] = []) -> [String] {
    var lines: [String] = []
    var list = TaskList(width: width, now: 1000 + 7200) { lines.append($0) }
    for (index, task) in tasks.enumerated() {
      list.add(task, section: sections.isEmpty ? nil : sections[index])
    }
    list.flush()
    return lines
  }

  @Test func `a task line has all columns when the output is not a terminal`() {
    let cells = [Self.uuid, "    2 h", "       5", "exit status 2         ", "'resize cat.jpg'"]
    #expect(lines([task()], width: nil)[1] == cells.joined(separator: "  "))
  }

  @Test(arguments: [(60, "0b5c4a1e  2 h"), (45, "0b5c4a1e")])
  func `a narrow terminal gets the reason, and an id that can be typed`(width: Int, start: String) {
    #expect(lines([task()], width: width)[1] == "\(start)  exit status 2  'resize cat.jpg'")
  }

  @Test func `an id that is no UUID is never shortened`() {
    let id = "import-of-the-north-west-region-2026-12-24"
    #expect(lines([task(id: id)], width: 80)[1].hasPrefix("\(id)  "))
  }

  @Test(arguments: [(46, "ID REASON BODY"), (60, "ID BODY"), (70, "ID AGE REASON BODY")])
  func `a long id costs columns or is left out, so that the body stays`(length: Int, headings: String) {
    let table = lines([task(id: String(repeating: "5", count: length))], width: 80)
    #expect(table[0].split(separator: " ").joined(separator: " ") == headings)
    #expect(table[1].hasPrefix(length == 70 ? "(long)" : String(repeating: "5", count: length)))
    #expect(table[1].hasSuffix("'resize cat.jpg'"))
  }

  @Test(arguments: [200, 80, 50, 20]) func `a task line is as wide as the terminal`(width: Int) {
    let table = lines([task(String(repeating: "x", count: 300), stderr: "bad header")], width: width)
    #expect(table[0].count <= width)
    #expect(table[1].count == width)
  }

  @Test func `a terminal shows the end of a path beside a long message`() {
    let path = "/srv/data/incoming/2026-12-24/customers/north-west/beta.csv"
    let line = lines([task(path, stderr: "convert: cannot open \(path): no such file")], width: 80)[1]
    #expect(line == "0b5c4a1e  2 h  exit status 2  '/srv/d…h-west/beta.csv': convert: ca…no such file")
  }

  @Test func `a pipe has room for the longest path`() {
    let path = "/" + String(repeating: "d", count: 4094)
    #expect(lines([task(path)], width: nil)[1].hasSuffix("  '\(path)'"))
  }

  @Test func `prints the heading once, for any number of tasks and sections`() {
    let sections = (0..<2500).map { $0 < 1200 ? "a.failed" : "b.failed" }
    let table = lines(sections.map { _ in task() }, width: nil, sections: sections)
    let otherLines = table.filter { !$0.hasPrefix(Self.uuid) }.map { $0.prefix(9) }
    #expect(otherLines == ["ID       ", "a.failed:", "b.failed:"])
    #expect(table.count == 2503)
  }
}
