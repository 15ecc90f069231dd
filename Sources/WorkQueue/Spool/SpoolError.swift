package import SystemSupport

/// The reason why a spool cannot store or read tasks.
package struct SpoolError: Error, Equatable, Sendable {
  /// The affected file or directory.
  package let path: FilePath
  /// What is wrong, in the words of strerror(3) if a system call has failed.
  package let detail: String
  /// The errno, or nil if no system call has failed.
  private(set) var errorNumber: Int32?
  /// Whether the file's contents differ from what was written, or the file is not a spool file.
  package private(set) var isCorrupt: Bool = false
}

extension SpoolError {
  init(_ error: FileError) {
    self.init(path: error.path, detail: SystemError(code: error.code).description, errorNumber: error.code)
  }
}
