/// An argument that is JSON with placeholders, such as `{"name":"{name}"}`, in which a task's value must stay one value.
///
/// The argument has a quoted string, and is an object or an array once its placeholders are filled. It may follow a
/// `NAME=`, as in `--data={…}`. Only the argument decides this, so that no task can change how it is treated.
struct JSONTemplate {
  /// What stands for a placeholder while the argument is examined, which is valid inside and outside a string.
  static let dummy: UInt8 = UInt8(ascii: "1")
  private static let quote: UInt8 = UInt8(ascii: "\"")
  private static let whitespace: [UInt8] = Array(" \t\r\n".utf8)

  /// Where the JSON begins in the argument.
  private let start: Int
  /// For each byte of the JSON, whether it is inside a string.
  private let isInString: [Bool]

  /// Examines an argument whose placeholders are each replaced by `dummy`; nil if the argument is no template.
  init?(filledArgument text: [UInt8]) {
    guard let firstQuote = text.firstIndex(of: Self.quote) else { return nil }
    start = text[..<firstQuote].lastIndex(of: UInt8(ascii: "=")).map { $0 + 1 } ?? 0
    let json: [UInt8] = Array(text[start...])
    guard !text[..<start].contains(where: Self.whitespace.contains),
      let opening = json.first(where: { !Self.whitespace.contains($0) }), "{[".utf8.contains(opening),
      JSONParser.isOneValue(json)
    else { return nil }
    var isInside = false
    var isEscaped = false
    isInString = json.map { byte in
      if byte == Self.quote, !isEscaped { isInside.toggle() }
      isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
      return isInside
    }
  }

  /// Returns the text that puts a value in the place of the dummy at an index; `subject` names the value in an error.
  ///
  /// `isNull` says that the value is empty because its field is null.
  func text(for value: ArraySlice<UInt8>, isNull: Bool, at index: Int, subject: @autoclosure () -> String)
    throws(RunResult) -> ArraySlice<UInt8>
  {
    guard index >= start else { return value }
    guard isInString[index - start] else {
      if isNull { return ArraySlice("null".utf8) }
      if JSONParser.isOneValue(Array(value)) { return value }
      throw .invalidTask(
        "\(subject()) is not one JSON value, which its place in the command's JSON needs (for text, put the placeholder in quotes)"
      )
    }
    guard let string = String(validating: value, as: UTF8.self) else {
      throw .invalidTask("\(subject()) is not valid UTF-8, which a string in the command's JSON needs")
    }
    var quoted: [UInt8] = []
    JSONValue.text(string).write(to: &quoted)
    return quoted.dropFirst().dropLast()
  }
}
