internal import SystemSupport

/// Names that a queue can have.
enum QueueName {
  /// Why workq refuses a name; nil when it does not.
  ///
  /// RabbitMQ accepts every character. But a carriage return, quotation marks or a non-breaking space come from a file
  /// or a web page, and the task would wait in a queue that nobody reads.
  static func validationError(for name: String) -> String? {
    guard let first = name.unicodeScalars.first, let last = name.unicodeScalars.last else {
      return "a queue's name is empty"
    }
    guard name.utf8.count <= 255 else {
      return "a queue's name has \(name.utf8.count) bytes; AMQP allows 255 at most"
    }
    guard !name.containsEscapedOctets else { return "a queue's name is not valid UTF-8" }
    // Without its text, which may hold a password.
    guard !name.hasPrefix("amqp://"), !name.hasPrefix("amqps://") else {
      return "a queue's name is the URL of a broker (use --url)"
    }
    var mark: String?
    if quotes.contains(first) {
      mark = "a quotation mark"
    } else if first == " " || last == " " {
      mark = "a space at its \(first == " " ? "start" : "end")"
    } else if !name.isPrintableASCII {
      mark = name.unicodeScalars.contains(where: isInvisible) ? "an invisible character" : nil
    }
    return mark.map { "a queue's name contains \($0): \(Quoted.bytes(Array(name.utf8))) (remove it)" }
  }

  private static let quotes: [Unicode.Scalar] = ["\"", "'", "`", "“", "„", "‘"]

  private static func isInvisible(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar {
    case "\0"..<" ", "\u{7f}"..."\u{a0}", "\u{200b}", "\u{2028}", "\u{2029}", "\u{202f}", "\u{feff}": true
    default: false
    }
  }
}
