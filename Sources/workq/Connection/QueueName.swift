internal import AMQP
internal import SystemSupport

/// Validates the names of queues that users give.
enum QueueName {
  /// Returns why workq refuses a name, or nil if the name is valid.
  ///
  /// RabbitMQ accepts every character. But a carriage return, a quotation mark or a non-breaking space has usually been
  /// copied from a file or a web page by accident, and the task would wait in a queue that no worker consumes.
  static func validationError(for name: String) -> String? {
    guard let first = name.unicodeScalars.first, let last = name.unicodeScalars.last else {
      return "a queue's name is empty"
    }
    guard name.utf8.count <= ShortString.maxLength else {
      return "a queue's name has \(name.utf8.count) bytes; AMQP allows \(ShortString.maxLength) at most"
    }
    guard !name.containsEscapedOctets else { return "a queue's name is not valid UTF-8" }
    // The message does not quote the name, because a URL may contain a password.
    guard !name.hasPrefix("amqp://"), !name.hasPrefix("amqps://") else {
      return "a queue's name is the URL of a broker (use --url)"
    }
    let defect: String
    if quotes.contains(first) {
      defect = "a quotation mark"
    } else if first == " " {
      defect = "a space at its start"
    } else if last == " " {
      defect = "a space at its end"
    } else if !name.isPrintableASCII, name.unicodeScalars.contains(where: isInvisible) {
      defect = "an invisible character"
    } else {
      return nil
    }
    return "a queue's name contains \(defect): \(Quoted.bytes(Array(name.utf8))) (remove it)"
  }

  private static let quotes: [Unicode.Scalar] = ["\"", "'", "`", "“", "„", "‘"]

  /// Returns whether a scalar is a control character, a line separator, or a non-breaking or zero-width space.
  private static func isInvisible(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar {
    case "\0"..<" ", "\u{7f}"..."\u{a0}", "\u{200b}", "\u{2028}", "\u{2029}", "\u{202f}", "\u{feff}": true
    default: false
    }
  }
}
