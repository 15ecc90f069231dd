package import AMQP
internal import SystemSupport

/// Writes and reads the header that keeps why a task's first attempt has failed.
///
/// A retry often fails only on what the first attempt has left, such as a directory, so the last error can hide the
/// cause.
package enum FirstError {
  /// A longer text loses its middle, because all headers must fit in one frame, which may have only 4096 bytes.
  private static let maxSize: Int = 256

  /// Keeps the failure that the other headers describe as the task's first error.
  static func record(in headers: inout FieldTable) {
    assert(headers[TaskHeaders.reason] != nil, "the failure must be recorded before its first error")
    headers[TaskHeaders.firstError] = lastError(in: headers).map { .text($0) }
  }

  /// Returns the first error, or nil if none is recorded or the last attempt has failed in the same way.
  ///
  /// Errors of one `ErrorPattern` count as different, because a pattern also hides codes such as MySQL's 1213 and 1062.
  package static func distinctText(in headers: FieldTable?) -> String? {
    guard let text = headers?[TaskHeaders.firstError]?.scalarText else { return nil }
    return text == lastError(in: headers) ? nil : text
  }

  /// Returns the reason and the error line of the last attempt, in the form in which the first error is stored.
  private static func lastError(in headers: FieldTable?) -> String? {
    guard let reason = headers?[TaskHeaders.reason]?.scalarText else { return nil }
    let text: String = TaskHeaders.errorLine(in: headers).map { "\(reason): \($0)" } ?? reason
    return String(decoding: ArraySlice(text.utf8).cuttingMiddle(maxBytesPerEnd: maxSize / 2), as: UTF8.self)
  }
}
