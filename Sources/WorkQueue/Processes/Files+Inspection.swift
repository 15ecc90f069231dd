internal import Glibc
package import SystemSupport

extension Files {
  /// Returns the bits `S_IFMT` of a file's mode; nil if stat(2) fails.
  package static func fileType(at path: FilePath) -> UInt32? {
    var status = stat()
    guard unsafe stat(path.cString, &status) == 0 else { return nil }
    return status.st_mode & S_IFMT
  }

  /// Returns the first bytes of a file; nil if the file cannot be opened.
  package static func readBeginning(of path: [CChar], maxCount: Int) -> [UInt8]? {
    let file = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    return read(maxCount, from: file)
  }
}
