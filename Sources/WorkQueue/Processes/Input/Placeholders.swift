/// One argument of a command, split into literal text and the placeholders that a task fills, as in fd(1) and parallel(1).
///
/// `{}` is the body without one trailing newline, `{/}` its last path component, `{//}` its directory, `{.}` the body
/// without its extension, and `{/.}` the last component without its extension. The inserted text is not searched for
/// placeholders.
///
/// With `--fields`, any other text in braces names a field of the task (`TaskFields`). Then `{{` and `}}` are literal
/// braces, and a shell's `${...}`, curl's `%{...}` and JSON's `{"...": ...}` stay as they are.
///
/// In a `JSONTemplate`, values are escaped or checked; any other argument gets them as they are.
///
/// The checks of the command line use this scanner, too, so that they see exactly the placeholders that a run fills.
package struct Placeholders {
  private enum Token: Equatable {
    case literal(UInt8)
    case body(PathPart)
    /// The text between the braces. Only the task can tell whether its end selects a `PathPart` or belongs to the name.
    case field(String)
  }

  private static let slash: UInt8 = UInt8(ascii: "/")
  private static let openingBrace: UInt8 = UInt8(ascii: "{")
  private static let closingBrace: UInt8 = UInt8(ascii: "}")

  private let argument: [UInt8]
  private let tokens: [Token]
  /// The argument as JSON, with one byte for each of the `tokens`; nil if it is not JSON.
  private let jsonTemplate: JSONTemplate?
  /// The ranges of `tokens` that can each be a path: the whole argument, or each string of a `JSONTemplate`.
  private let pathRanges: [Range<Int>]

  package init(in argument: [UInt8], withFields: Bool) {
    var tokens: [Token] = []
    var remainder = argument[...]
    // The widths of the literal opening braces that are not closed, so that `{"a":{"b":{n}}}` keeps both last braces.
    var openWidths: [Int] = []
    while let byte = remainder.first {
      let closesSingleBrace: Bool = byte == Self.closingBrace && openWidths.last == 1
      if byte == Self.closingBrace { _ = openWidths.popLast() }
      if withFields, let expansion = Self.foreignExpansion(atStartOf: remainder) {
        tokens += expansion.map(Token.literal)
        remainder.removeFirst(expansion.count)
      } else if withFields, Self.isBrace(byte), remainder.dropFirst().first == byte, !closesSingleBrace {
        if byte == Self.openingBrace { openWidths.append(2) }
        tokens.append(.literal(byte))
        remainder.removeFirst(2)
      } else if let placeholder = Self.placeholder(atStartOf: remainder, withFields: withFields) {
        tokens.append(placeholder.token)
        remainder.removeFirst(placeholder.length)
      } else {
        if byte == Self.openingBrace { openWidths.append(1) }
        tokens.append(.literal(byte))
        remainder.removeFirst()
      }
    }
    self.argument = argument
    self.tokens = tokens
    let filled: [UInt8] = tokens.map { if case .literal(let byte) = $0 { byte } else { JSONTemplate.dummy } }
    jsonTemplate = JSONTemplate(filledArgument: filled)
    pathRanges = jsonTemplate?.parts(ofFilledArgument: filled) ?? [tokens.indices]
  }

  /// The placeholders with their braces, in their order.
  package var all: [String] {
    tokens.compactMap { token in
      switch token {
      case .literal: nil
      case .body(let part): "{\(part.rawValue)}"
      case .field(let name): "{\(name)}"
      }
    }
  }

  /// The first placeholder with its braces; nil if the argument gets no text that a publisher can choose.
  package var first: String? { all.first }

  /// The suffix of the first placeholder that selects a part of the body, such as "/." for `{/.}`.
  package var firstBodyPartSuffix: String? {
    for case .body(let part) in tokens where part != .whole { return part.rawValue }
    return nil
  }

  /// The texts between the braces of the placeholders for fields.
  package var fieldNames: [String] {
    tokens.compactMap { if case .field(let name) = $0 { name } else { nil } }
  }

  /// Whether the argument is a `JSONTemplate` in which `{}` inserts the whole task as a value.
  package var insertsBodyAsJSONValue: Bool {
    tokens.indices.contains { tokens[$0] == .body(.whole) && jsonTemplate?.isValue(at: $0) == true }
  }

  /// The argument without its placeholders.
  package var literalText: String {
    let bytes: [UInt8] = tokens.compactMap { if case .literal(let byte) = $0 { byte } else { nil } }
    return String(decoding: bytes, as: UTF8.self)
  }

  // MARK: Scanning

  private static func isBrace(_ byte: UInt8) -> Bool { byte == openingBrace || byte == closingBrace }

  /// Returns `${...}` or `%{...}` up to the matching brace, so that `${a:-${b}}` keeps both of its last braces.
  private static func foreignExpansion(atStartOf text: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
    guard text.starts(with: "${".utf8) || text.starts(with: "%{".utf8) else { return nil }
    var depth = 0
    for index in text.indices where isBrace(text[index]) {
      depth += text[index] == openingBrace ? 1 : -1
      if depth == 0 { return text[...index] }
    }
    return nil
  }

  private static func placeholder(atStartOf text: ArraySlice<UInt8>, withFields: Bool) -> (
    token: Token, length: Int
  )? {
    guard text.first == openingBrace, let end = text.dropFirst().firstIndex(where: isBrace),
      text[end] == closingBrace
    else { return nil }
    let name = String(decoding: text[..<end].dropFirst(), as: UTF8.self)
    let length = text[...end].count
    if let part = PathPart(rawValue: name) { return (.body(part), length) }
    let isJSONObject: Bool = name.unicodeScalars.first { !$0.properties.isWhitespace } == "\""
    return withFields && !isJSONObject ? (.field(name), length) : nil
  }

  // MARK: Expansion

  /// Returns a body without one trailing newline, which only terminates its line.
  static func droppingTrailingNewline(_ body: [UInt8]) -> ArraySlice<UInt8> {
    body.last == UInt8(ascii: "\n") ? body.dropLast() : body[...]
  }

  /// Returns the argument for a task with this body and these fields.
  ///
  /// - Throws: `invalidTask` if a field is missing, if a value does not fit into a `JSONTemplate`, or if the argument
  ///   would become a path that its author cannot have meant. For example, an empty body would turn `data/{}` into the
  ///   directory `data` itself, and `..` would turn it into its parent.
  func expand(body: [UInt8], fields: TaskFields) throws(RunResult) -> [UInt8] {
    var result: [UInt8] = []
    for range in pathRanges { try expand(range, body: body, fields: fields, into: &result) }
    return result
  }

  /// Appends the text for one of the `pathRanges`.
  private func expand(_ range: Range<Int>, body: [UInt8], fields: TaskFields, into result: inout [UInt8])
    throws(RunResult)
  {
    let pathStart: Int = result.count
    var fieldsInDirectory: [(name: String, range: Range<Int>)] = []
    for index in range {
      switch tokens[index] {
      case .literal(let byte):
        result.append(byte)
      case .body(let part):
        result += try extract(part, from: Self.droppingTrailingNewline(body), at: index, subject: "the task")
      case .field(let placeholder):
        let field = try fields.field(for: placeholder)
        let text = try extract(
          field.part, from: field.value[...], isNull: field.isNull, at: index,
          subject: "the field '\(field.name)'")
        if result[pathStart...].contains(Self.slash) {
          fieldsInDirectory.append((field.name, result.count..<result.count + text.count))
        }
        result += text
      }
    }
    if let field = fieldsInDirectory.first(where: { Self.leadsToParent($0.range, in: result[pathStart...]) })
    {
      throw misleadingPathError("the field '\(field.name)' puts '..' into a path")
    }
  }

  /// Returns the text for the placeholder at an index of `tokens`, which must have a file name if a slash is beside it.
  ///
  /// An empty value has no directory, wherever its placeholder is.
  private func extract(
    _ part: PathPart, from value: ArraySlice<UInt8>, isNull: Bool = false, at index: Int,
    subject: @autoclosure () -> String
  ) throws(RunResult) -> ArraySlice<UInt8> {
    let text = part.extract(from: value)
    let slash = Token.literal(Self.slash)
    let isInPath = tokens[..<index].last == slash || tokens[(index + 1)...].first == slash
    // The directory of a file can well be "." or "..", so `{//}` is judged by the path that it is taken from.
    let isMisleading =
      part == .directory
      ? value.isEmpty || (isInPath && !Self.hasFileName(value)) : isInPath && !Self.hasFileName(text)
    if isMisleading {
      throw misleadingPathError("\(subject()) is not a file name")
    }
    guard let jsonTemplate else { return text }
    return try jsonTemplate.text(for: text, isNull: isNull, at: index, subject: subject())
  }

  private func misleadingPathError(_ cause: String) -> RunResult {
    .invalidTask("\(cause), so '\(String(decoding: argument, as: UTF8.self))' would name something else")
  }

  /// Returns whether a path has a component other than "." and "..".
  private static func hasFileName(_ path: ArraySlice<UInt8>) -> Bool {
    path.split(separator: slash).contains { !$0.elementsEqual(".".utf8) && !$0.elementsEqual("..".utf8) }
  }

  /// Returns whether the value in a range of a path has the component "..", or forms it with the text beside it.
  private static func leadsToParent(_ range: Range<Int>, in path: ArraySlice<UInt8>) -> Bool {
    let start = path[..<range.lowerBound].lastIndex(of: slash) ?? path.startIndex
    let end = path[range.upperBound...].firstIndex(of: slash) ?? path.endIndex
    return [path[start..<range.upperBound], path[start..<end]].contains { text in
      text.split(separator: slash).contains { $0.elementsEqual("..".utf8) }
    }
  }
}
