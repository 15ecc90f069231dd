internal import WorkQueue

/// Supplies a `TaskReader` with the records of all inputs, which are either lists or tables.
protocol RecordSource {
  /// The number of the last record that was read, counting from 1 across all inputs.
  var recordNumber: Int { get }
  var bytesRead: Int { get }
  /// The lines that must stand above the texts of the records to read them again, which only a table has.
  var headerText: [UInt8] { get }

  /// Returns the next record without blocking; with `bufferedOnly`, only a record that is in memory already.
  mutating func next(bufferedOnly: Bool) -> ReadResult<InputRecord>
}
