/// The placeholders in a command's arguments that are replaced by parts of a task's body, as in fd(1) and parallel(1).
///
/// `{}` is the body without one trailing newline, `{/}` its last path component, `{//}` its directory, `{.}` the body
/// without its extension, and `{/.}` the last component without its extension. A placeholder can be a part of an
/// argument. The inserted text is not searched for placeholders.
package enum Placeholders {
  private struct Substitution: Sendable {
    let placeholder: [UInt8]
    /// Returns the part of a body that replaces the placeholder.
    let part: @Sendable (ArraySlice<UInt8>) -> ArraySlice<UInt8>

    init(_ placeholder: String, part: @escaping @Sendable (ArraySlice<UInt8>) -> ArraySlice<UInt8>) {
      self.placeholder = Array(placeholder.utf8)
      self.part = part
    }
  }

  private static let slash: UInt8 = UInt8(ascii: "/")
  private static let directoryPlaceholder: String = "{//}"

  private static let substitutions: [Substitution] = [
    Substitution("{}") { $0 },
    Substitution("{/}") { lastComponent(of: $0) },
    Substitution("{.}") { removingExtension(from: $0) },
    Substitution("{/.}") { removingExtension(from: lastComponent(of: $0)) },
    Substitution(directoryPlaceholder) { directory(of: $0) },
  ]

  /// Returns whether an argument contains a placeholder, so that `--replace` changes it.
  package static func occur(in argument: String) -> Bool {
    substitutions.contains { argument.utf8.contains($0.placeholder) }
  }

  /// Returns whether an argument gets the task or a part of it, which is text that any publisher can choose.
  ///
  /// Every placeholder stands for the task. A placeholder for anything else would have to be left out here.
  package static func insertsTask(into argument: String) -> Bool { occur(in: argument) }

  /// Returns a command's arguments for a task with this body; the first argument, the program, is not expanded.
  ///
  /// - Throws: `invalidTask` if an argument would become a path that its author cannot have meant. For example, an
  ///   empty body would turn `data/{}` into the directory `data` itself, and `..` would turn it into its parent.
  static func expand(arguments: [[UInt8]], body: [UInt8]) throws(RunResult) -> [[UInt8]] {
    try arguments.prefix(1)
      + arguments.dropFirst().map { (argument) throws(RunResult) in
        try expand(argument: argument, value: droppingTrailingNewline(body))
      }
  }

  /// Returns a body without one trailing newline, which only terminates its line.
  static func droppingTrailingNewline(_ body: [UInt8]) -> ArraySlice<UInt8> {
    body.last == UInt8(ascii: "\n") ? body.dropLast() : body[...]
  }

  private static func expand(argument: [UInt8], value: ArraySlice<UInt8>) throws(RunResult) -> [UInt8] {
    var result: [UInt8] = []
    var remainder = argument[...]
    while let byte = remainder.first {
      guard let substitution = substitution(atStartOf: remainder) else {
        result.append(byte)
        remainder = remainder.dropFirst()
        continue
      }
      let precedingText = argument[..<remainder.startIndex]
      let part = substitution.part(value)
      remainder = remainder.dropFirst(substitution.placeholder.count)
      let isInPath = precedingText.last == slash || remainder.first == slash
      // `{//}` is exempt from the check, because the directory of a file can well be ".".
      if isInPath, !substitution.placeholder.elementsEqual(directoryPlaceholder.utf8), !isFileName(part) {
        let text = String(decoding: argument, as: UTF8.self)
        throw .invalidTask("the task is not a file name, so '\(text)' would name something else")
      }
      result += part
    }
    return result
  }

  private static func substitution(atStartOf text: ArraySlice<UInt8>) -> Substitution? {
    guard text.first == UInt8(ascii: "{") else { return nil }
    return substitutions.first { text.starts(with: $0.placeholder) }
  }

  /// Returns false for ".", for "..", and for a text that is empty or consists of slashes.
  private static func isFileName(_ text: ArraySlice<UInt8>) -> Bool {
    if text.allSatisfy({ $0 == slash }) { return false }
    return !text.elementsEqual(".".utf8) && !text.elementsEqual("..".utf8)
  }

  /// Returns the last component of a path, ignoring trailing slashes.
  private static func lastComponent(of path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    guard let lastIndex = path.lastIndex(where: { $0 != slash }) else { return path }
    let trimmedPath = path[...lastIndex]
    return trimmedPath.lastIndex(of: slash).map { trimmedPath[($0 + 1)...] } ?? trimmedPath
  }

  /// Returns the directory that contains the last component of a path, which is "." for a bare name.
  private static func directory(of path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let parent = path[..<lastComponent(of: path).startIndex]
    guard let lastIndex = parent.lastIndex(where: { $0 != slash }) else {
      return parent.isEmpty ? [UInt8(ascii: ".")] : [slash]
    }
    return parent[...lastIndex]
  }

  /// Returns a path without the extension of its last component; a leading dot does not begin an extension.
  private static func removingExtension(from path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let name = lastComponent(of: path)
    guard let dotIndex = name.lastIndex(of: UInt8(ascii: ".")), dotIndex > name.startIndex else {
      return path
    }
    return path[..<dotIndex]
  }
}
