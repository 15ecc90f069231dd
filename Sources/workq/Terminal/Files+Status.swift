internal import Glibc
internal import SystemSupport

extension Files {
  /// Returns what stat(2) reports about a path, or nil if that call fails.
  static func status(of path: FilePath) -> stat? {
    var status = stat()
    return unsafe stat(path.cString, &status) == 0 ? status : nil
  }

  /// Returns what fstat(2) reports about a descriptor, or nil if that call fails.
  static func status(of descriptor: Int32) -> stat? {
    var status = stat()
    return unsafe fstat(descriptor, &status) == 0 ? status : nil
  }
}

extension stat {
  /// The kind of the file, such as `S_IFDIR`.
  var fileType: mode_t { st_mode & S_IFMT }
  var isRegularFile: Bool { fileType == S_IFREG }

  func isSameFile(as other: stat?) -> Bool { st_dev == other?.st_dev && st_ino == other?.st_ino }
}
