internal import AMQP

/// How a `CSVReader` reads its tables.
package struct CSVOptions {
  /// The separator of cells, or nil if each table shows its separator.
  let separator: UInt8?
  /// Whether rows keep their text, to be written below one header, so that all tables must have the same columns.
  let keepsText: Bool
  /// Whether the reader returns no rows, and only looks for a reason to refuse a table.
  package var onlyChecks: Bool = false
  var sizeLimit: Int = Message.maxBodySize

  package init(separator: UInt8? = nil, keepsText: Bool = false) {
    self.separator = separator
    self.keepsText = keepsText
  }

  /// Returns whether a byte can separate cells.
  ///
  /// A letter cannot, because "t" is what a shell leaves of an unquoted `\t`.
  package static func isValidSeparator(_ byte: UInt8) -> Bool {
    let character = Character(Unicode.Scalar(byte))
    return character.isASCII && !character.isLetter && !character.isNumber && !"\"\n\r\0".utf8.contains(byte)
  }
}

/// Reads the rows of a list of tables, each of which has its own header, without blocking.
package final class CSVReader {
  private let options: CSVOptions
  private let warn: (String) -> Void
  /// The inputs that have not been read to their end, beginning with the one that is being read.
  private var inputs: ArraySlice<RecordReader.Input>
  /// The reader of the first of `inputs`, or nil before that input is opened.
  private var chunks: ChunkReader?
  private var parser: CSVParser
  /// The header of the first table, with `CSVOptions.keepsText`.
  private var commonHeader: CSVHeader?
  /// The records of the last batch that have not been returned.
  private var records: ArraySlice<InputRecord> = []
  /// The names in the last header that was read.
  package private(set) var columns: [String] = []
  package private(set) var bytesRead: Int = 0

  package init(_ inputs: [RecordReader.Input], options: CSVOptions, warn: @escaping (String) -> Void) {
    self.options = options
    self.warn = warn
    self.inputs = inputs[...]
    parser = CSVParser(options: options, inputName: inputs.first?.displayName ?? "")
  }

  /// The lines below which the texts of the rows form a table, with `CSVOptions.keepsText`.
  package var headerText: [UInt8] { commonHeader?.text ?? [] }

  /// Returns the next row; with `bufferedOnly`, only a row that is in memory already.
  ///
  /// A table that is refused counts as unreadable.
  package func next(bufferedOnly: Bool = false) -> ReadResult<InputRecord> {
    while records.isEmpty, !bufferedOnly || parser.hasUnreadText, let input = inputs.first {
      do throws(InputError) {
        if parser.hasUnreadText {
          try parse(nil, of: input)
          continue
        }
        let reader = if let chunks { chunks } else { try ChunkReader(opening: input) }
        chunks = reader
        guard let chunk = try reader.read() else { return .wouldBlock(descriptor: reader.descriptor) }
        try parse(chunk, of: input)
        if chunk.isEmpty {
          startNextInput()
        } else if records.isEmpty {
          // The caller gets a turn for signals and heartbeats, however long the input goes on without a record.
          return .wouldBlock(descriptor: reader.descriptor)
        }
      } catch {
        startNextInput()
        return .unreadable(input, error)
      }
    }
    guard let record = records.popFirst() else { return .end }
    return .record(record)
  }

  /// Sets `records` to the first batch of a new chunk, or for nil to the next batch of the last chunk.
  private func parse(_ chunk: [UInt8]?, of input: RecordReader.Input) throws(InputError) {
    bytesRead += chunk?.count ?? 0
    do throws(CSVRefusal) {
      records = if let chunk { try parser.parse(chunk)[...] } else { try parser.parseNextBatch()[...] }
    } catch {
      throw InputError(
        kind: error.kind, operation: "read \(input.displayName) as a table", detail: error.reason)
    }
    for warning in parser.warnings { warn(warning) }
    guard let header = parser.header else { return }
    if columns != header.requiredNames { columns = header.requiredNames }
    if options.keepsText, commonHeader == nil { commonHeader = header }
  }

  private func startNextInput() {
    inputs = inputs.dropFirst()
    chunks = nil
    parser = CSVParser(
      options: options, inputName: inputs.first?.displayName ?? "", commonHeader: commonHeader)
  }
}
