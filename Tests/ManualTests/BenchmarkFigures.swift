import Foundation
import TestSupport
import Testing

/// The figures of a benchmark, for the texts that show them.
struct BenchmarkFigures: Decodable {
  struct Row: Decodable {
    let key: String
    let what: String
    let unit: String
    let compare: String
    let ours: Double
    let theirs: Double?
    let value: Double
    let quartiles: [Double]
    let atMost: Double?
    let atLeast: Double?
    let verdict: String
  }

  struct Machine: Decodable {
    let kernel: String
    let processor: String
    let processors: Int
  }

  let date: String
  let rounds: Int
  let versions: [String: String]
  let machine: Machine
  let rows: [Row]

  private var processors: String { "\(machine.processors) cores (\(machine.processor))" }

  /// For each figure of the README, the text that precedes it, its command, and the beginning of the name of its row.
  private static let quoted = [
    (
      words: "A worker that starts the command for each task runs ", command: "`workq work -- cat`",
      row: "work -- cat / "
    ),
    (
      words: "If the command keeps running (`--resident --window 100`), the worker runs ",
      command: "`workq work --resident --window 100 -- ./resident`, in C",
      row: "work --resident --window 100, in C / "
    ),
    (
      words: "or in Python ", command: "`workq work --resident --window 100 -- python3 -c …`",
      row: "  … in Python / "
    ),
  ]

  /// The rows for users: the job, the other program, and the key and a part of the name of the benchmark's row.
  private static let comparisons = [
    ("publish one task", "C limit", "one", "workq / C limit"),
    ("", "`amqp-publish -p`", "one", "/ amqp-publish"),
    ("", "pika", "pika", "one task / pika"),
    ("publish 100,000 lines", "C limit", "lines-16", "confirmed / C limit"),
    ("", "`amqp-publish -p -l`", "lines-16", "bytes / amqp-publish"),
    ("receive, prefetch 1", "C limit", "tasks-1", "prefetch 1 / C limit"),
    ("", "pika", "tasks-1", "prefetch 1 / pika"),
    ("receive, prefetch 100", "C limit, one acknowledgement for 50", "tasks-100", "half of them"),
    ("", "pika", "tasks-100", "prefetch 100 / pika"),
    ("run `cat` for each task", "C limit", "cat", "work -- cat / C limit"),
    ("", "`amqp-consume -p 1`", "cat", "amqp-consume -p 1"),
    ("", "workq on a classic queue", "classic", "/ classic queue"),
    ("the same with `--prefetch 10`", "workq on a classic queue", "classic", "--prefetch 10"),
  ]

  /// Returns the figures of the last complete benchmark run.
  static func last() throws -> BenchmarkFigures {
    let path = "\(TestEnvironment.repository)/Tests/Benchmarks/results/results.json"
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    return try decoder.decode(BenchmarkFigures.self, from: Data(contentsOf: URL(filePath: path)))
  }

  /// Returns workq's figure in the row whose name begins with this text.
  private func figure(of row: String) throws -> Double {
    try #require(rows.first { $0.what.hasPrefix(row) }).ours
  }

  func inserted(into text: String) throws -> String {
    var text = text
    for (words, _, row) in Self.quoted {
      let value = try figure(of: row)
      let start = try #require(text.firstRange(of: words), "the text does not say '\(words)'").upperBound
      let end = try #require(text[start...].firstIndex { !$0.isNumber && $0 != "," })
      text.replaceSubrange(start..<end, with: Self.rounded(value))
    }
    let place = try #require(text.firstMatch(of: #/, measured on .*\./#), "the text names no machine")
    text.replaceSubrange(place.range, with: ", measured on \(processors).")
    return text
  }

  /// Returns two lines that say when and where the figures were measured.
  private func conditions() throws -> String {
    let programs = try ["RabbitMQ", "rabbitmq-c", "amqp-tools", "pika"].map { name in
      "\(name) \(try #require(versions[name]).prefix { $0 != "-" })"
    }
    return "Medians of \(rounds) rounds on \(date.prefix(10)), on \(processors) with \(machine.kernel),\n"
      + "\(programs.joined(separator: ", "))."
  }

  /// Returns all rows as a Markdown table, preceded by the conditions of the measurement.
  func table() throws -> [String] {
    let met = rows.count { $0.verdict == "met" }
    let missed = rows.count { $0.verdict == "missed" }
    let summary = "\(try conditions()) Of \(met + missed) targets, \(met) are met and \(missed) missed."
    return summary.components(separatedBy: "\n") + [
      "",
      "| what | first | second | result | quartiles | target | |",
      "|---|--:|--:|--:|--:|--:|---|",
    ] + rows.map { "| \(Self.cells(of: $0).joined(separator: " | ")) |" }
  }

  /// Returns the comparisons and the README's figures as Markdown tables, followed by the conditions of the measurement.
  func tablesForUsers() throws -> [String] {
    try comparisonTable() + [""] + quotedTable() + [""] + conditions().components(separatedBy: "\n")
  }

  private func comparisonTable() throws -> [String] {
    let lines = try Self.comparisons.map { job, other, key, name in
      let row = try #require(rows.first { $0.key == key && $0.what.contains(name) }, "no row '\(name)'")
      let figures = try [row.ours, #require(row.theirs)].map { value in
        (value >= 100 ? Self.number(value) : String(format: "%.1f", value)) + Self.unit(of: row)
      }
      let speed = RelativeSpeed(ratio: row.value, quartiles: row.quartiles, isOfTimes: row.unit == "ms")
      return "| \(([job, other] + figures + speed.cells).joined(separator: " | ")) |"
    }
    return [
      "| job | beside | workq | the other | workq's speed | quartiles | workq is |",
      "|---|---|--:|--:|--:|--:|---|",
    ] + lines
  }

  private func quotedTable() throws -> [String] {
    let lines = try Self.quoted.map { try "| \($0.command) | \(Self.rounded(figure(of: $0.row))) |" }
    return ["| worker | tasks per second |", "|---|--:|"] + lines
  }

  /// Returns a row's unit as it follows a number.
  private static func unit(of row: Row) -> String {
    row.unit.isEmpty || row.unit.hasPrefix("/") ? row.unit : " \(row.unit)"
  }

  private static func cells(of row: Row) -> [String] {
    let unit = unit(of: row)
    let suffix = row.compare == "ratio" ? "×" : unit
    let sides = row.theirs.map { [number(row.ours) + unit, number($0) + unit] } ?? ["", ""]
    let target = row.atMost.map { "≤ \(limit($0))" } ?? row.atLeast.map { "≥ \(limit($0))" }
    return [row.what.trimmingCharacters(in: .whitespaces)] + sides + [
      number(row.value) + suffix, "(\(row.quartiles.map(number).joined(separator: "–")))",
      target.map { $0 + suffix } ?? "",
      target == nil ? "" : row.verdict == "met" ? "met" : "**\(row.verdict)**",
    ]
  }

  /// Formats a target without trailing zeros.
  private static func limit(_ value: Double) -> String {
    value >= 1000 ? grouped(Int(value)) : String(format: "%g", value)
  }

  /// Formats a number with the digits that `make bench` prints.
  private static func number(_ value: Double) -> String {
    if value >= 100 { return grouped(Int(value.rounded())) }
    return String(format: value >= 10 ? "%.1f" : "%.3f", value)
  }

  /// Formats a number with two significant digits, so that 94189 becomes "94,000".
  private static func rounded(_ value: Double) -> String {
    var unit = 1
    while value / Double(unit) >= 100 { unit *= 10 }
    return grouped(Int((value / Double(unit)).rounded()) * unit)
  }

  /// Formats a number with a comma before its last three digits.
  private static func grouped(_ number: Int) -> String {
    number < 1000 ? "\(number)" : "\(number / 1000),\("\(1000 + number % 1000)".dropFirst())"
  }
}

/// How many times as fast as another program workq is.
struct RelativeSpeed {
  private let median: Double
  private let quartiles: [Double]

  /// Takes a ratio of workq's figure to the other program's, which for times is the inverse of the speed.
  init(ratio: Double, quartiles: [Double], isOfTimes: Bool) {
    median = isOfTimes ? 1 / ratio : ratio
    self.quartiles = isOfTimes ? quartiles.reversed().map { 1 / $0 } : quartiles
  }

  /// The speed, its quartiles and the verdict, as cells of a table.
  var cells: [String] {
    ["\(Self.text(median))×", quartiles.map(Self.text).joined(separator: "–"), verdict]
  }

  /// A row is ahead or behind only if both quartiles are on that side of 1.
  private var verdict: String {
    if quartiles.allSatisfy({ $0 > 1 }) { return "ahead" }
    if quartiles.allSatisfy({ $0 < 1 }) { return "**behind**" }
    return "level"
  }

  private static func text(_ speed: Double) -> String { String(format: speed >= 10 ? "%.0f" : "%.2f", speed) }
}
