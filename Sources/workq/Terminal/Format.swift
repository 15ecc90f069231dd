internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Formats numbers for messages.
enum NumberFormat {
  /// The smallest number that is shown without a decimal, because one decimal would round it to 10.
  fileprivate static let decimalLimit: Double = 9.95
  /// The largest rate that is shown, which keeps the conversion to `Int` from overflowing.
  private static let maxRate: Double = 1e12

  /// Returns a number with separators between groups of three digits, such as "1,204,000".
  static func grouped(_ number: some BinaryInteger) -> String {
    let digits = String(number.magnitude)
    var text = ""
    for (index, digit) in digits.enumerated() {
      if index > 0 && (digits.count - index) % 3 == 0 { text.append(",") }
      text.append(digit)
    }
    return number < 0 ? "-\(text)" : text
  }

  /// Returns a number of tasks with its noun, such as "1 task" or "1,204 tasks".
  static func taskCount(_ count: some BinaryInteger) -> String {
    count == 1 ? "1 task" : "\(grouped(count)) tasks"
  }

  /// Returns the magnitude of a rate, such as "40/s" or "1.5/s".
  static func rate(_ perSecond: Double) -> String {
    let magnitude = abs(perSecond)
    let number =
      magnitude < decimalLimit ? oneDecimal(magnitude) : grouped(Int(min(magnitude, maxRate).rounded()))
    return "\(number)/s"
  }

  /// Returns a rate of change with its sign, such as "+40/s", "-1.5/s" or "0/s".
  static func signedRate(_ perSecond: Double) -> String {
    let text = rate(perSecond)
    guard text != "0/s" else { return text }
    return (perSecond < 0 ? "-" : "+") + text
  }

  /// Returns a number with at most one decimal, such as "1.5" or "2".
  fileprivate static func oneDecimal(_ number: Double) -> String {
    let rounded = (number * 10).rounded() / 10
    return rounded == rounded.rounded() ? "\(Int(rounded))" : "\(rounded)"
  }
}

extension Duration {
  /// The duration in a suitable unit with at most one decimal, such as "20 ms", "0.5 s", "45 s", "12 min", "1.5 h" or
  /// "6 d".
  var formatted: String {
    let milliseconds = Int((self / .milliseconds(1)).rounded())
    guard milliseconds == 0 || milliseconds >= 100 else { return "\(milliseconds) ms" }
    let seconds = self / .seconds(1)
    let minute = 60.0
    let hour = 60 * minute
    let day = 24 * hour
    // Seconds and minutes end where rounding would yield "120 s" and "60 min".
    return switch seconds {
    case ..<NumberFormat.decimalLimit: "\(NumberFormat.oneDecimal(seconds)) s"
    case ..<119.5: "\(Int(seconds.rounded())) s"
    case ..<(59.5 * minute): "\(Int((seconds / minute).rounded())) min"
    case ..<(2 * day): "\(NumberFormat.oneDecimal(seconds / hour)) h"
    default: "\(NumberFormat.grouped(Int((seconds / day).rounded()))) d"
    }
  }
}

extension FieldValue {
  /// The value as text for messages, in the form that a user would type if there is such a form.
  var description: String {
    switch self {
    case .decimal(let scale, let value): Self.decimalText(value, scale: scale)
    case .octets(let bytes), .bytes(let bytes): Quoted.bytes(bytes)
    case .array(let elements): "[\(elements.map(\.description).joined(separator: ", "))]"
    case .table(let table):
      "{\(table.entries.map { "\($0.name): \($0.value.description)" }.joined(separator: ", "))}"
    default: scalarText ?? ""
    }
  }
}
