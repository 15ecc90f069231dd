/// The input of `workq call`, in which each record becomes one call.
package protocol CallSource: ~Copyable {
  /// The number of the last record that was read, counting from 1. It is 0 before the first record.
  var lastRecordNumber: Int { get }
  /// Reads the next record, if one is available without waiting.
  mutating func readRequest() -> CallRequest
}

/// The result of an attempt to read the next record of a `CallSource`.
package enum CallRequest {
  /// The record has become this task, whose number is the record's number.
  case task(PublishTask)
  /// The record is not a valid task.
  case invalidRecord(reason: String)
  /// One of the input files cannot be read. The source continues with the next file.
  case unreadableInput(InputError)
  /// No record is available yet. The descriptor becomes readable when there may be one.
  case wouldBlock(descriptor: Int32)
  case end
}
