/// One line of the screen that `--watch` draws.
struct ScreenLine: Equatable {
  enum Style {
    case plain
    case title
    case warning
  }

  let text: String
  var style: Style = .plain

  /// Arranges a title, a table, notes and a footer on a screen of the given size.
  ///
  /// If the screen is too small, the footer is omitted first, then the blank lines between the parts, then all notes
  /// but the first, and then the last lines of the table.
  static func layOutScreen(
    title: String, table: [String], notes: [String], footer: [String] = [], columns: Int, rows: Int
  ) -> [ScreenLine] {
    let titleRows = 1
    // A blank line precedes the table, the notes and the footer.
    let separatorRowsWithFooter = 3
    let separatorRowsWithoutFooter = 2
    // A shortened table keeps its first line, and a line that counts the omitted lines.
    let minTableRows = 2

    let rowsWithoutFooter = titleRows + table.count + notes.count
    let hasRoomForFooter = rowsWithoutFooter + footer.count + separatorRowsWithFooter <= rows
    let footer = hasRoomForFooter ? footer : []
    let spareRows = rows - rowsWithoutFooter - footer.count
    let separator = spareRows >= separatorRowsWithoutFooter ? [ScreenLine(text: "")] : []
    var notes = notes
    if spareRows < 0 { notes = Array(notes.prefix(max(1, notes.count + spareRows))) }
    var table = table
    let maxTableRows = max(minTableRows, rows - titleRows - notes.count)
    if table.count > maxTableRows {
      let shownCount = maxTableRows - 1
      table = Array(table.prefix(shownCount)) + ["… and \(table.count - shownCount) more"]
    }

    var lines = [ScreenLine(text: title, style: .title)] + separator + table.map { ScreenLine(text: $0) }
    if !notes.isEmpty { lines += separator + notes.map { ScreenLine(text: $0, style: .warning) } }
    if !footer.isEmpty { lines += separator + footer.map { ScreenLine(text: $0) } }
    return lines.prefix(max(rows, 0)).map {
      ScreenLine(text: $0.text.prefix(fittingWidth: columns), style: $0.style)
    }
  }
}
