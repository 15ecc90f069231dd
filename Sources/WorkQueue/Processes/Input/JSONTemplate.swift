/// An argument that is JSON with placeholders, such as `{"name":"{name}"}`, in which a task's value must stay one value.
///
/// The argument has a quoted string, and is an object or an array once its placeholders are filled. It may follow a
/// `NAME=` or a short option, as in `--data={…}` and `-d{…}`. Only the argument decides this, so that no task can change
/// how it is treated.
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
    let equalsSign: Int? = text[..<firstQuote].lastIndex(of: UInt8(ascii: "="))
    start = equalsSign.map { $0 + 1 } ?? Self.lengthOfShortOptions(atStartOf: text)
    let json: [UInt8] = Array(text[start...])
    guard !text[..<start].contains(where: Self.whitespace.contains),
      let opening = json.first(where: { !Self.whitespace.contains($0) }), "{[".utf8.contains(opening),
      JSONParser.isOneValue(json, allowsTrailingComma: true)
    else { return nil }
    var isInside = false
    var isEscaped = false
    isInString = json.map { byte in
      if byte == Self.quote, !isEscaped { isInside.toggle() }
      isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
      return isInside
    }
  }

  private static func lengthOfShortOptions(atStartOf text: [UInt8]) -> Int {
    guard text.first == UInt8(ascii: "-") else { return 0 }
    return 1 + text.dropFirst().prefix { Unicode.Scalar($0).properties.isAlphabetic }.count
  }

  /// Returns whether the dummy at an index stands for a whole JSON value, and not for text in a string or before the JSON.
  func isValue(at index: Int) -> Bool { index >= start && !isInString[index - start] }

  /// Splits the argument into ranges, so that no range has more than one string or value.
  func parts(ofFilledArgument text: [UInt8]) -> [Range<Int>] {
    let separators: [Int] = text.indices.filter { isValue(at: $0) && "{[,:\"".utf8.contains(text[$0]) }
    return zip([0] + separators, separators + [text.count]).map { $0..<$1 }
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
      if JSONParser.isOneValue(Array(value), allowsTrailingComma: false) { return value }
      let problem: String =
        value.isEmpty
        ? "is empty, but its place in the command's JSON needs a value"
        : "is not one JSON value, which its place in the command's JSON needs"
      throw .invalidTask("\(subject()) \(problem) (for text, put the placeholder in quotes)")
    }
    guard let string = String(validating: value, as: UTF8.self) else {
      throw .invalidTask("\(subject()) is not valid UTF-8, which a string in the command's JSON needs")
    }
    var quoted: [UInt8] = []
    JSONValue.text(string).write(to: &quoted)
    return quoted.dropFirst().dropLast()
  }
}
