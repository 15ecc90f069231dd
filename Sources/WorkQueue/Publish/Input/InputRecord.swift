/// A record of the input, together with what it means.
package struct InputRecord: Equatable {
  package enum Content: Equatable {
    /// The record is its text, as a line of a list is.
    case text
    /// The record is a row of a table, which has become this JSON object.
    case object(json: [UInt8])
    case malformed(reason: String)
  }

  package let content: Content
  /// The bytes from which the record can be read again.
  ///
  /// A row is written for a table with the first input's header, and has no bytes without `CSVOptions.keepsText`.
  package let text: [UInt8]

  package init(content: Content, text: [UInt8]) {
    self.content = content
    self.text = text
  }
}

/// The result of asking a reader for its next record.
package enum ReadResult<Record> {
  case record(Record)
  /// No record is available yet, and the descriptor becomes readable when there may be one.
  case wouldBlock(descriptor: Int32)
  case end
  /// This input cannot be read; the next call continues with the next input.
  ///
  /// An error of the kind `tooLarge` means that the reader has given the input up at a record above the size limit.
  case unreadable(RecordReader.Input, InputError)
}

extension ReadResult: Equatable where Record: Equatable {}
