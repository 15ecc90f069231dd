/// Placeholders in a command's arguments, which a task's body replaces, as in fd(1) and parallel(1).
///
/// `{}` is the body without one newline at its end, `{/}` its last path component, `{//}` its directory, `{.}` the body
/// without its extension, and `{/.}` its last component without that. A placeholder can be a part of an argument. The
/// replacement is not searched for placeholders.
package enum Placeholders {
  private static let slash = UInt8(ascii: "/")

  /// Each, and the part of a body that replaces it.
  private static let substitutions:
    [(text: [UInt8], part: @Sendable (ArraySlice<UInt8>) -> ArraySlice<UInt8>)] = [
      (Array("{}".utf8), { $0 }), (Array("{/}".utf8), { lastComponent(of: $0) }),
      (Array("{.}".utf8), { removingExtension(from: $0) }),
      (Array("{/.}".utf8), { removingExtension(from: lastComponent(of: $0)) }),
      (Array("{//}".utf8), { directory(of: $0) }),
    ]

  /// Whether an argument has a placeholder.
  package static func occur(in argument: String) -> Bool {
    substitutions.contains { argument.utf8.contains($0.text) }
  }

  /// A command's arguments for a task with this body; the first, the program, stays as it is.
  ///
  /// - Throws: when one would be another path than its author can have meant: an empty body makes `data` of `data/{}`,
  ///   and `..` what is above.
  static func expand(arguments: [[UInt8]], body: [UInt8]) throws(RunResult) -> [[UInt8]] {
    try arguments.prefix(1)
      + arguments.dropFirst().map { (word) throws(RunResult) in
        try expand(argument: word, value: droppingTrailingNewline(body))
      }
  }

  /// A body without one newline at its end, which is the line's end.
  static func droppingTrailingNewline(_ body: [UInt8]) -> ArraySlice<UInt8> {
    body.last == UInt8(ascii: "\n") ? body.dropLast() : body[...]
  }

  private static func expand(argument word: [UInt8], value: ArraySlice<UInt8>) throws(RunResult) -> [UInt8] {
    var (result, rest) = ([UInt8](), word[...])
    while let byte = rest.first {
      guard byte == UInt8(ascii: "{"), let found = substitutions.first(where: { rest.starts(with: $0.text) })
      else {
        result.append(byte)
        rest = rest.dropFirst()
        continue
      }
      let (before, part) = (word[..<rest.startIndex], found.part(value))
      rest = rest.dropFirst(found.text.count)
      // The directory of a path, {//}, can well be ".".
      if before.last == slash || rest.first == slash, !found.text.elementsEqual("{//}".utf8),
        part.allSatisfy({ $0 == slash }) || part.elementsEqual(".".utf8) || part.elementsEqual("..".utf8)
      {
        let shown = String(decoding: word, as: UTF8.self)
        throw .invalidTask("the task is not a file name, so '\(shown)' would name something else")
      }
      result += part
    }
    return result
  }

  /// The last component of a path; slashes at its end do not count.
  private static func lastComponent(of path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    guard let end = path.lastIndex(where: { $0 != slash }) else { return path }
    let path = path[...end]
    return path.lastIndex(of: slash).map { path[($0 + 1)...] } ?? path
  }

  /// The directory that a path leads to; "." for a name alone.
  private static func directory(of path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let parent = path[..<lastComponent(of: path).startIndex]
    guard let end = parent.lastIndex(where: { $0 != slash }) else {
      return parent.isEmpty ? [UInt8(ascii: ".")] : [slash]
    }
    return parent[...end]
  }

  /// A path without the extension of its last component; a dot at the start of the component begins no extension.
  private static func removingExtension(from path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let name = lastComponent(of: path)
    guard let mark = name.lastIndex(of: UInt8(ascii: ".")), mark > name.startIndex else { return path }
    return path[..<mark]
  }
}
