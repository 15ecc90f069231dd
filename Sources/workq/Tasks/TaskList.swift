internal import AMQP
internal import WorkQueue

/// Prints a table with a line for each task, for `failed --list`, `peek --list`, `peek --all` and dry runs.
///
/// At a terminal, the columns are as narrow as their contents allow, and the bodies get the rest of the width. The
/// table is printed in pages, so that its memory does not grow with the queue. A later page can only widen a column.
/// Columns that would leave the bodies too little room are dropped, and the heading is repeated if a page changes that.
struct TaskList {
  struct Row {
    /// The line that precedes the row, if the row is the first of a section.
    var sectionTitle: String?
    /// The cells of all columns but the last.
    var cells: [Column: String]
    let preview: TaskPreview
    /// The host and the path of the file with the output of the last attempt.
    let outputLocation: String?
  }

  enum Column: String {
    case state = "STATE"
    case id = "ID"
    case age = "AGE"
    case due = "DUE"
    case attempts = "ATTEMPTS"
    case reason = "REASON"

    /// The width in a pipe, which does not depend on the tasks so that programs can cut the lines.
    var fixedWidth: Int {
      switch self {
      case .id: 36
      case .state, .age: 7
      case .due: 10
      case .attempts: 8
      case .reason: 22
      }
    }

    var isRightAligned: Bool { self == .age || self == .attempts }
  }

  /// The columns of a table, each with the width of the narrowest terminal that gets it.
  typealias Layout = KeyValuePairs<Column, Int>

  static let usualLayout: Layout = [.id: 0, .age: 60, .attempts: 100, .reason: 0]
  static let layoutWithState: Layout = [.state: 0, .id: 0, .age: 70, .attempts: 100, .reason: 0]
  static let layoutWithDueTime: Layout = [.state: 0, .id: 0, .due: 0, .attempts: 80, .reason: 60]

  private static let columnsByImportance: [Column] = [.state, .id, .due, .reason, .age, .attempts]
  /// The width below which a shortened body is useless.
  private static let minBodyWidth: Int = 16
  private static let pageSize: Int = 1000
  /// The width of the longest body in a pipe, which is room for any path (PATH_MAX) and two quotation marks.
  private static let maxBodyWidth: Int = 4096 + 2
  /// The width of the narrowest terminal that gets whole UUIDs.
  private static let minTerminalWidthForUUIDs: Int = 160

  /// The width of the terminal, or nil if stdout is not a terminal.
  private let width: Int?
  /// The time from which ages are computed, in seconds since 1970.
  private let now: Int
  private let printLine: (String) -> Void
  private let columns: [Column]
  private var columnWidths: [Column: Int] = [:]
  private var page: [Row] = []
  /// The columns of the last heading, or nil before the first page.
  private var shownColumns: [Column]?
  private var lastSection: String?

  init(
    layout: Layout = usualLayout, width: Int? = Terminal.stdoutWidth, now: Int = WallClock.secondsSince1970,
    printLine: @escaping (String) -> Void
  ) {
    self.width = width
    self.now = now
    self.printLine = printLine
    columns = layout.filter { (width ?? .max) >= $0.value }.map(\.key)
    for column in columns { columnWidths[column] = width == nil ? column.fixedWidth : column.rawValue.count }
  }

  /// Adds a task, below the name of its `section` if that differs from the section of the previous task.
  mutating func add(_ task: Delivery, state: ListedState = .waiting, section: String? = nil) {
    var row = row(for: task.message, state: state)
    if section != lastSection { row.sectionTitle = section.map { "\(Quoted.escaped($0)):" } }
    lastSection = section
    add(row)
  }

  mutating func add(_ row: Row) {
    page.append(row)
    if page.count == Self.pageSize { flush() }
  }

  /// Returns the row of a running task, whose ATTEMPTS are the earlier ones, as in all other rows.
  func row(forRunning task: ControlTaskInfo) -> Row {
    var message = Message(body: task.knownBody)
    message.properties.messageID = task.messageID
    var row = row(for: message, state: .running)
    row.cells[.attempts] = "\(max(1, task.attempt) - 1)"
    return row
  }

  /// Returns the row of a task; `dueTime` is in seconds since 1970.
  func row(for task: Message, state: ListedState, dueTime: Int? = nil) -> Row {
    let properties = task.properties
    let due = dueTime.map { $0 > now ? "in \(Duration.seconds($0 - now).formatted)" : "now" }
    let failure = LastFailure(headers: properties.headers)
    let age = (failure.lastFailureTime ?? properties.timestamp).map { time in
      Duration.seconds(max(0, now - Int(clamping: time))).formatted
    }
    let reason = failure.reason.map(Quoted.escaped) ?? "-"
    let cells: [Column: String] = [
      .state: state.rawValue, .due: due ?? (state.hasDueTime ? "?" : "-"),
      .id: properties.messageID.map(idCell) ?? "-", .age: age ?? "-", .attempts: "\(failure.attemptCount)",
      .reason: width == nil ? reason : reason.ellipsizedInMiddle(toWidth: Column.reason.fixedWidth),
    ]
    let preview = TaskPreview(task, maxBodyWidth: width ?? Self.maxBodyWidth)
    let outputLocation = TaskHeaders.outputLocation(in: properties.headers).map(Quoted.escaped)
    return Row(cells: cells, preview: preview, outputLocation: outputLocation)
  }

  /// Prints the tasks that were added since the last call, and before the first task the heading.
  mutating func flush() {
    guard !page.isEmpty else { return }
    let pageColumns = if let width { fitPage(toWidth: width) } else { columns }
    if pageColumns != shownColumns {
      shownColumns = pageColumns
      printLine((leadingCells { $0.rawValue } + "BODY").ellipsizedAtEnd(toWidth: width))
    }
    for row in page {
      if let title = row.sectionTitle { printLine(title) }
      let start = leadingCells { row.cells[$0] ?? "" }
      let preview = row.preview.text(width: width.map { max(0, $0 - start.displayWidth) })
      let line = (start + preview).ellipsizedAtEnd(toWidth: width)
      // A path is only of use if it is whole, so at a terminal it gets a line of its own. A pipe gets one line for a task.
      if width == nil {
        printLine(line + (row.outputLocation.map { " (output: \($0))" } ?? ""))
      } else {
        printLine(line)
        if let location = row.outputLocation { printLine("  output: \(location)") }
      }
    }
    page = []
  }

  /// Widens the columns for the page, and returns the columns that leave room for its bodies.
  private mutating func fitPage(toWidth terminalWidth: Int) -> [Column] {
    let bodyWidth = page.reduce("BODY".count) { max($0, $1.preview.text(width: terminalWidth).displayWidth) }
    let room = terminalWidth - min(bodyWidth, Self.minBodyWidth)
    // An id that cannot fit must not cost the other tasks their ids.
    let stateWidth = columns.contains(.state) ? Column.state.fixedWidth + Table.gap.count : 0
    let maxIDWidth = room - stateWidth - Table.gap.count
    for index in page.indices where (page[index].cells[.id]?.displayWidth ?? 0) > maxIDWidth {
      page[index].cells[.id] = "(long)"
    }
    for column in columns {
      let widestCell = page.map { $0.cells[column]?.displayWidth ?? 0 }.max() ?? 0
      columnWidths[column] = max(columnWidths[column] ?? 0, widestCell)
    }
    let candidates = Self.columnsByImportance.filter(columns.contains).map { column in
      (column: column, width: columnWidths[column] ?? 0, cells: page.map { $0.cells[column] ?? "" })
    }
    return columns.filter(Table.fittingColumns(candidates, into: room).contains)
  }

  /// Returns an id in a form that `--id` accepts, so only a UUID is abbreviated.
  private func idCell(_ id: String) -> String {
    let abbreviates = (width ?? .max) < Self.minTerminalWidthForUUIDs && TypedID.isUUID(id)
    return abbreviates ? String(id.prefix(TypedID.minAbbreviationLength)) : Quoted.escaped(id)
  }

  /// Returns the part of a line before the body, with the spaces that separate it from the body.
  private func leadingCells(_ cell: (Column) -> String) -> String {
    (shownColumns ?? []).map { column in
      let columnWidth = columnWidths[column] ?? 0
      let text =
        column.isRightAligned
        ? cell(column).paddedLeft(to: columnWidth) : cell(column).padded(to: columnWidth)
      return text + Table.gap
    }.joined()
  }

  /// The option `--list` of `failed` and `peek`.
  static var option: Option {
    .flag(
      "list", common: true, summary: "Print a line for each task",
      details: """
        AGE is the time since the task last failed; if no failure is recorded, since it was published. A narrow \
        terminal gets fewer columns.
        """
    ) { $0.listsTasks = true }
  }
}
