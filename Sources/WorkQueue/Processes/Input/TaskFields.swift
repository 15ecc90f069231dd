internal import SystemSupport

/// The fields of a task that is a JSON object, as the texts that `--fields` inserts into arguments.
struct TaskFields {
  /// How many names a reason lists, because the reason becomes a header, and all headers must fit into one frame.
  private static let maxListedNames: Int = 20
  /// How many Unicode scalars of a name a reason shows.
  private static let maxNameLength: Int = 40
  private static let braceAdvice: String = "for literal braces, write {{ }}"

  private var values: [String: [UInt8]] = [:]

  /// Creates the fields of a task whose body is not read as JSON.
  init() {}

  /// Reads a body; `placeholder` is a field that the command needs, which the reason for a refusal names.
  init(body: [UInt8], neededFor placeholder: String?) throws(RunResult) {
    let members: [JSONParser.Member]
    do throws(JSONParser.Malformed) {
      members = try JSONParser.parseMembers(body)
    } catch {
      let consequence = placeholder.map { "so it has no field \(Self.quoted($0)) (\(Self.braceAdvice))" }
      throw .invalidTask("the task is not a JSON object, \(consequence ?? "which --fields needs")")
    }
    for member in members {
      switch member.value {
      case .text(let text): values[member.name] = Array(text.utf8)
      case .null: values[member.name] = []
      // Encoding the value again would round long numbers, and turn 1.50 into 1.5.
      default: values[member.name] = Array(member.source)
      }
    }
  }

  /// Returns the field that the text between a placeholder's braces names, and the part that the text selects.
  ///
  /// An exact name wins over a name in another case, and a field "No." over the field "No" without its extension.
  func field(for placeholder: String) throws(RunResult) -> (name: String, value: [UInt8], part: PathPart) {
    let readings: [(name: String, part: PathPart)] = PathPart.allCases
      .filter { placeholder.hasSuffix($0.rawValue) }
      .map { (String(placeholder.dropLast($0.rawValue.count)), $0) }
    for (name, part) in readings {
      if let value = values[name] { return (name, value, part) }
    }
    for (name, part) in readings {
      let foldedName = Self.foldingASCIICase(name)
      let matches = values.filter { Self.foldingASCIICase($0.key) == foldedName }
      if matches.count == 1, let match = matches.first { return (match.key, match.value, part) }
    }
    let missingName = readings.first { $0.part != .whole }?.name ?? placeholder
    throw .invalidTask(
      "the task has no field \(Self.quoted(missingName)) (it has \(listedNames); \(Self.braceAdvice))")
  }

  private var listedNames: String {
    guard !values.isEmpty else { return "none" }
    let names = values.keys.sorted().prefix(Self.maxListedNames).map(Self.quoted).joined(separator: ", ")
    return values.count > Self.maxListedNames
      ? "\(names) and \(values.count - Self.maxListedNames) more" : names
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
