/// The failure of a system call on a file or a directory.
package struct FileError: Error, Equatable, Sendable {
  package let path: FilePath
  /// The value of `errno`.
  package let code: Int32

  package init(path: FilePath, code: Int32) {
    self.path = path
    self.code = code
  }
}
