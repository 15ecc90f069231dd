/// The part of a path that a placeholder selects, by the suffix that stands before the placeholder's closing brace.
enum PathPart: String, CaseIterable {
  case whole = ""
  case directory = "//"
  case stem = "/."
  case name = "/"
  case withoutExtension = "."

  private static let slash: UInt8 = UInt8(ascii: "/")

  func extract(from path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    switch self {
    case .whole: path
    case .directory: Self.parentDirectory(of: path)
    case .stem: Self.removingExtension(from: Self.lastComponent(of: path))
    case .name: Self.lastComponent(of: path)
    case .withoutExtension: Self.removingExtension(from: path)
    }
  }

  /// Returns the last component of a path, ignoring trailing slashes.
  private static func lastComponent(of path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    guard let lastIndex = path.lastIndex(where: { $0 != slash }) else { return path }
    let trimmedPath = path[...lastIndex]
    return trimmedPath.lastIndex(of: slash).map { trimmedPath[($0 + 1)...] } ?? trimmedPath
  }

  /// Returns the directory that contains the last component of a path, which is "." for a bare name.
  private static func parentDirectory(of path: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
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
