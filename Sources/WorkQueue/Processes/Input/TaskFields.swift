internal import SystemSupport

/// The fields of a task that is a JSON object, as the texts that `--fields` inserts into arguments.
package struct TaskFields {
  /// How many names a reason lists, because the reason becomes a header, and all headers must fit into one frame.
  private static let maxListedNames: Int = 20
  /// How many Unicode scalars of a name a reason shows.
  private static let maxNameLength: Int = 40
  private static let braceAdvice: String = "for literal braces, write {{ }}"
  private static let nonObjectReason: String = "the task is not a JSON object"

  /// The JSON of each field, which is decoded only if the command uses the field.
  private var sources: [String: ArraySlice<UInt8>] = [:]

  /// Creates the fields of a task whose body is not read as JSON.
  init() {}

  /// Reads a body; `placeholder` is a field that the command needs, which the reason for a refusal names.
  init(body: [UInt8], neededFor placeholder: String?) throws(RunResult) {
    let members: [JSONParser.Member]
    let json: [UInt8] = JSONParser.skippingByteOrderMark(body)
    do throws(JSONParser.Malformed) {
      members = try JSONParser.parseMembers(json)
    } catch {
      if error.kind == .tooDeep { throw .invalidTask("the task's JSON is \(JSONParser.excessiveDepth)") }
      if json.first(where: { !" \t\r\n".utf8.contains($0) }) == UInt8(ascii: "{") {
        throw .invalidTask("\(Self.nonObjectReason): \(Self.describe(error, in: json))")
      }
      let consequence = placeholder.map { "so it has no field \(Self.quoted($0)) (\(Self.braceAdvice))" }
      throw .invalidTask("\(Self.nonObjectReason), \(consequence ?? "which --fields needs")")
    }
    for member in members { sources[member.name] = member.source }
  }

  /// Returns a better text for people than the `reason` for which a body was refused; nil unless the body is a JSON string.
  ///
  /// The reason itself stays, because `workq failed` groups the tasks of all versions of workq by it.
  package static func explanation(of reason: String, forJSONString body: [UInt8]) -> String? {
    guard reason.hasPrefix(nonObjectReason),
      case .text = try? JSONParser.parse(JSONParser.skippingByteOrderMark(body))
    else { return nil }
    return "\(nonObjectReason), but a JSON string (perhaps it was encoded twice)"
  }

  /// Describes how and where a text that begins like an object is invalid.
  ///
  /// The place is a field instead of an offset, because `workq failed` groups tasks by their reason.
  private static func describe(_ error: JSONParser.Malformed, in json: [UInt8]) -> String {
    assert(error.index > 0, "the parser has accepted the opening brace")
    guard error.index < json.count else { return "it ends too early" }
    let defect: String =
      switch json[error.index] {
      case ..<UInt8(ascii: " "): "a control character"
      case _ where json[error.index - 1] == UInt8(ascii: "\\"): "a backslash that is not doubled"
      case UInt8(ascii: "'"): "a single quote"
      default: "invalid syntax"
      }
    let place: String? = error.lastMemberName.map { "in or after the field \(quoted($0))" }
    return "it has \(defect) \(place ?? "near its beginning")"
  }

  /// Returns the first of some placeholders, given without braces, that names a field of a body; nil if it is no object.
  package static func first(of placeholders: [String], in body: [UInt8]) -> String? {
    guard let fields = try? TaskFields(body: body, neededFor: nil) else { return nil }
    return placeholders.first { fields.match(for: $0) != nil }
  }

  /// Returns the values of a body's fields, as a command would get them; none if the body is no JSON object.
  static func values(in body: [UInt8]) -> [ArraySlice<UInt8>] {
    let members: [JSONParser.Member]? = try? JSONParser.parseMembers(JSONParser.skippingByteOrderMark(body))
    return (members ?? []).compactMap { member in
      let source: ArraySlice<UInt8> = member.source
      guard source.first == UInt8(ascii: "\"") else { return source }
      let hasEscape: Bool = source.contains(UInt8(ascii: "\\"))
      return hasEscape ? try? text(of: source, name: member.name)[...] : source.dropFirst().dropLast()
    }
  }

  /// Returns the field that the text between a placeholder's braces names, and the part that the text selects.
  func field(for placeholder: String) throws(RunResult) -> (
    name: String, value: [UInt8], isNull: Bool, part: PathPart
  ) {
    guard let match = match(for: placeholder) else {
      let missingName = Self.readings(of: placeholder).first { $0.part != .whole }?.name ?? placeholder
      let names: String = listedNames(beginningNear: missingName)
      throw .invalidTask(
        "the task has no field \(Self.quoted(missingName)) (it has \(names); \(Self.braceAdvice))")
    }
    // A null field becomes an empty text.
    let isNull: Bool = match.source.elementsEqual("null".utf8)
    return (match.name, isNull ? [] : try Self.text(of: match.source, name: match.name), isNull, match.part)
  }

  /// Finds the field for a placeholder.
  ///
  /// An exact name wins over a name in another case, and a field "No." over the field "No" without its extension.
  private func match(for placeholder: String) -> (name: String, source: ArraySlice<UInt8>, part: PathPart)? {
    let readings = Self.readings(of: placeholder)
    for (name, part) in readings {
      if let source = sources[name] { return (name, source, part) }
    }
    for (name, part) in readings {
      let foldedName = Self.foldingASCIICase(name)
      let matches = sources.filter { Self.foldingASCIICase($0.key) == foldedName }
      if matches.count == 1, let match = matches.first { return (match.key, match.value, part) }
    }
    return nil
  }

  private static func readings(of placeholder: String) -> [(name: String, part: PathPart)] {
    PathPart.allCases
      .filter { placeholder.hasSuffix($0.rawValue) }
      .map { (String(placeholder.dropLast($0.rawValue.count)), $0) }
  }

  private static func text(of source: ArraySlice<UInt8>, name: String) throws(RunResult) -> [UInt8] {
    // Encoding a value again would round long numbers, and turn 1.50 into 1.5.
    guard source.first == UInt8(ascii: "\"") else { return Array(source) }
    guard case .text(let text) = try? JSONParser.parse(Array(source)) else {
      throw .invalidTask("the field \(quoted(name)) has invalid UTF-8, or half of a surrogate pair")
    }
    return Array(text.utf8)
  }

  private func listedNames(beginningNear missingName: String) -> String {
    guard !sources.isEmpty else { return "none" }
    var allNames: [String] = sources.keys.sorted()
    if let nearest = Spelling.nearest(to: missingName, among: allNames) {
      allNames = [nearest] + allNames.filter { $0 != nearest }
    }
    let names = allNames.prefix(Self.maxListedNames).map(Self.quoted).joined(separator: ", ")
    return sources.count > Self.maxListedNames
      ? "\(names) and \(sources.count - Self.maxListedNames) more" : names
  }

  private static func quoted(_ name: String) -> String {
    let beginning = String(String.UnicodeScalarView(name.unicodeScalars.prefix(maxNameLength)))
    return "'\(beginning.sanitized)\(beginning == name ? "" : "…")'"
  }

  private static func foldingASCIICase(_ name: String) -> [UInt8] {
    let capitals = UInt8(ascii: "A")...UInt8(ascii: "Z")
    return name.utf8.map { capitals.contains($0) ? $0 - capitals.lowerBound + UInt8(ascii: "a") : $0 }
  }
}
