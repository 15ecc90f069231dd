/// Lays out rows of text in aligned columns.
enum Table {
  /// The text between two columns.
  static let gap: String = "  "

  /// Returns one line for each row, in which each column is as wide as its widest cell.
  ///
  /// All rows must have the same number of cells. `rightAligned` is a range of columns. No line ends in spaces.
  static func lines(_ rows: [[String]], rightAligned: Range<Int> = 0..<0) -> [String] {
    let widths = widths(of: rows)
    return rows.map { row in
      let cells = row.enumerated().map { column, cell in
        rightAligned.contains(column) ? cell.paddedLeft(to: widths[column]) : cell.padded(to: widths[column])
      }
      let line = cells.joined(separator: gap)
      return String(line.reversed().drop { $0 == " " }.reversed())
    }
  }

  /// Returns the width of each column's widest cell.
  static func widths(of rows: [[String]]) -> [Int] {
    (rows.first ?? []).indices.map { column in rows.map { $0[column].displayWidth }.max() ?? 0 }
  }

  /// Returns the columns that fit into `width`, each with its gap, which are offered from the most to the least important.
  ///
  /// Columns without information come last, and only if all others fit.
  static func fittingColumns<Column: Hashable>(
    _ columns: [(column: Column, width: Int, cells: [String])], into width: Int
  ) -> Set<Column> {
    func isEmpty(_ cells: [String]) -> Bool { cells.allSatisfy(["", "-", "0", "0/s"].contains) }
    var chosen: Set<Column> = []
    var room = width
    for group in [columns.filter { !isEmpty($0.cells) }, columns.filter { isEmpty($0.cells) }] {
      for candidate in group where candidate.width + gap.count <= room {
        chosen.insert(candidate.column)
        room -= candidate.width + gap.count
      }
      guard group.allSatisfy({ chosen.contains($0.column) }) else { break }
    }
    return chosen
  }
}
