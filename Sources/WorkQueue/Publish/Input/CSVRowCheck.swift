/// Finds the reason why a row of a table does not become a task, together with a remedy.
enum CSVRowCheck {
  /// Returns why a row of UTF-8 fails on its own, or nil if it fits the header.
  static func failureReason(for row: CSVRow, below header: CSVHeader, sizeLimit: Int) -> String? {
    syntaxReason(for: row) ?? joinedRowsReason(for: row, below: header)
      ?? cellCountReason(for: row, below: header) ?? sizeReason(for: row, below: header, sizeLimit: sizeLimit)
  }

  /// Returns the end of the reason for anything above the size limit.
  static func excess(over sizeLimit: Int) -> String {
    "larger than \(sizeLimit >> 20) MiB, which RabbitMQ never accepts"
  }

  static func syntaxReason(for row: CSVRow) -> String? {
    switch row.syntaxError {
    case .textAfterQuote: "text after a closing quote; double each quote inside quotes"
    case .unclosedQuote: "a quote opens and never closes, so all later lines belong to its row"
    case .tooManyCells: "more than \(CSVScanner.maxCellCount) cells"
    case nil: nil
    }
  }

  /// Returns why a row over several lines may be several rows of mysql, psql or sqlite3, which write quotes as text.
  private static func joinedRowsReason(for row: CSVRow, below header: CSVHeader) -> String? {
    guard row.lastLine > row.firstLine, header.names.count > 1, !header.hasQuote,
      let separator = header.separator, separator == UInt8(ascii: "\t") || separator == CSVRow.pipe
    else { return nil }
    // The lines are not collected, because a slice takes far more memory than a short line.
    func endsLine(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") }
    var unread = row.text[...]
    var lineCount = 0
    while !unread.isEmpty {
      let line = unread.prefix { !endsLine($0) }
      let isRow = line.first != separator && line.count(where: { $0 == separator }) == header.names.count - 1
      guard isRow else { return nil }
      lineCount += 1
      unread = unread[line.endIndex...].drop(while: endsLine)
    }
    let hasEmptyLine = lineCount <= row.lastLine - row.firstLine
    guard !hasEmptyLine else { return nil }
    return
      "quotes join these lines, although each looks like a row; if quotes are only text here, export the table as "
      + "CSV; if the lines are one row, quote the header's names, which makes the table CSV"
  }

  private static func sizeReason(for row: CSVRow, below header: CSVHeader, sizeLimit: Int) -> String? {
    header.objectFits(for: row, into: sizeLimit) ? nil : "as JSON, the row is \(excess(over: sizeLimit))"
  }

  private static func cellCountReason(for row: CSVRow, below header: CSVHeader) -> String? {
    guard !header.cellCounts.contains(row.cellCount) else { return nil }
    let reason =
      "\(row.cellCount) \(row.cellCount == 1 ? "cell" : "cells"), but the header has \(header.names.count)"
    let extraCount = row.cellCount - header.names.count
    // Such a row still fails, because a stray separator within a row whose last value is empty looks the same.
    guard extraCount > 0, !row.hasValue(from: header.names.count) else { return reason }
    return reason
      + "; if every row ends with a separator, add \(extraCount == 1 ? "one" : "\(extraCount)") to the header"
  }
}
