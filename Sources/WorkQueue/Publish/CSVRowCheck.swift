/// Finds the reason why a row of a table does not become a task, together with a remedy.
enum CSVRowCheck {
  /// Returns why a row of UTF-8 fails on its own, or nil if it fits the header.
  static func failureReason(for row: CSVRow, below header: CSVHeader) -> String? {
    syntaxReason(for: row) ?? cellCountReason(for: row, below: header)
  }

  static func syntaxReason(for row: CSVRow) -> String? {
    switch row.syntaxError {
    case .textAfterQuote: "text after a closing quote; double each quote inside quotes"
    case .unclosedQuote: "a quote opens and never closes, so all later lines belong to its row"
    case .tooManyCells: "more than \(CSVScanner.maxCellCount) cells"
    case nil: nil
    }
  }

  private static func cellCountReason(for row: CSVRow, below header: CSVHeader) -> String? {
    guard !header.cellCounts.contains(row.cellCount) else { return nil }
    return
      "\(row.cellCount) \(row.cellCount == 1 ? "cell" : "cells"), but the header has \(header.names.count)"
  }
}
