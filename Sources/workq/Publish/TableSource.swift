internal import WorkQueue

/// Supplies the rows of the tables of `--csv`, and tells the user how the tables are read.
struct TableSource: RecordSource {
  private static let maxReportedColumns: Int = 20
  /// The number of bytes of a name that are reported.
  private static let maxReportedNameLength: Int = 200

  private let reader: CSVReader
  private let console: Console
  private var reportedColumns: [String] = []
  private(set) var recordNumber: Int = 0

  init(inputs: [RecordReader.Input], options: CSVOptions, console: Console) {
    reader = CSVReader(inputs, options: options) { console.warning($0) }
    self.console = console
  }

  var bytesRead: Int { reader.bytesRead }
  var headerText: [UInt8] { reader.headerText }

  mutating func next(bufferedOnly: Bool) -> ReadResult<InputRecord> {
    let result = reader.next(bufferedOnly: bufferedOnly)
    if case .record = result { recordNumber += 1 }
    reportNewColumns()
    return result
  }

  /// Names a table's columns at a terminal, so that the user notices if a row of values was taken for the header.
  private mutating func reportNewColumns() {
    guard reader.columns != reportedColumns else { return }
    reportedColumns = reader.columns
    let names = reportedColumns.map { Quoted.truncated(text: $0, maxBytes: Self.maxReportedNameLength) }
    console.terminalNote("columns: \(Quoted.names(names, limit: Self.maxReportedColumns))")
  }
}
