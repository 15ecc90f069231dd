/// Lays out rows of text in aligned columns.
enum Table {
  /// Returns one line for each row, in which each column is as wide as its widest cell.
  ///
  /// All rows must have the same number of cells. `rightAligned` is a range of columns. No line ends in spaces.
  static func lines(_ rows: [[String]], rightAligned: Range<Int> = 0..<0) -> [String] {
    let widths = (rows.first ?? []).indices.map { column in rows.map { $0[column].displayWidth }.max() ?? 0 }
    return rows.map { row in
      let cells = row.enumerated().map { column, cell in
        rightAligned.contains(column) ? cell.paddedLeft(to: widths[column]) : cell.padded(to: widths[column])
      }
      let line = cells.joined(separator: "  ")
      return String(line.reversed().drop { $0 == " " }.reversed())
    }
  }
}
