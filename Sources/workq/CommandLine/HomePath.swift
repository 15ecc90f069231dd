internal import SystemSupport

extension FilePath {
  /// The path with the home directory in place of a leading `~`, or nil if it has no such tilde or HOME is not set.
  ///
  /// A shell expands the tilde only at the start of a word, so it reaches workq in `--spool=~/tasks`.
  var expandingTilde: FilePath? {
    let hasTilde = bytes.elementsEqual("~".utf8) || bytes.starts(with: "~/".utf8)
    guard hasTilde, let home = Environment.path("HOME") else { return nil }
    return FilePath(bytes: home.bytes + bytes.dropFirst())
  }
}
