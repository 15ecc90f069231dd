internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Numbers in messages.
enum NumberFormat {
  /// "1,204,000".
  static func grouped(_ number: some BinaryInteger) -> String {
    let digits = String(number.magnitude)
    var text = ""
    for (index, digit) in digits.enumerated() {
      if index > 0 && (digits.count - index) % 3 == 0 { text.append(",") }
      text.append(digit)
    }
    return number < 0 ? "-\(text)" : text
  }

  /// "1 task", "1,204 tasks".
  static func taskCount(_ count: some BinaryInteger) -> String {
    count == 1 ? "1 task" : "\(grouped(count)) tasks"
  }

  /// A rate without its sign: "40/s", "1.5/s".
  static func rate(_ perSecond: Double) -> String {
    let size = abs(perSecond)
    return "\(size < 9.95 ? oneDecimal(size) : grouped(Int(min(size, 1e12).rounded())))/s"
  }

  /// A rate of change: "+40/s", "-1.5/s", "0/s".
  static func signedRate(_ perSecond: Double) -> String {
    let text = rate(perSecond)
    return text == "0/s" ? text : (perSecond < 0 ? "-" : "+") + text
  }

  /// With one decimal at most: "1.5", "2".
  fileprivate static func oneDecimal(_ number: Double) -> String {
    let rounded = (number * 10).rounded() / 10
    return rounded == rounded.rounded() ? "\(Int(rounded))" : "\(rounded)"
  }
}

extension Duration {
  /// The time in its largest unit, with one decimal at most: "20 ms", "0.5 s", "45 s", "12 min", "1.5 h", "6 d".
  var formatted: String {
    let milliseconds = Int((self / .milliseconds(1)).rounded())
    guard milliseconds == 0 || milliseconds >= 100 else { return "\(milliseconds) ms" }
    let seconds = self / .seconds(1)
    return switch seconds {
    case ..<9.95: "\(NumberFormat.oneDecimal(seconds)) s"
    case ..<119.5: "\(Int(seconds.rounded())) s"
    case ..<3570: "\(Int((seconds / 60).rounded())) min"
    case ..<172_800: "\(NumberFormat.oneDecimal(seconds / 3600)) h"
    default: "\(NumberFormat.grouped(Int((seconds / 86_400).rounded()))) d"
    }
  }
}

extension FieldValue {
  /// The value for messages: as a user would type it, if possible.
  var description: String {
    switch self {
    case .decimal(let scale, let it): Self.decimalText(it, scale: scale)
    case .octets(let it), .bytes(let it): Quoted.bytes(it)
    case .array(let it): "[\(it.map(\.description).joined(separator: ", "))]"
    case .table(let it):
      "{\(it.entries.map { "\($0.name): \($0.value.description)" }.joined(separator: ", "))}"
    default: scalarText ?? ""
    }
  }
}
