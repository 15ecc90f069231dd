internal import Glibc
internal import SystemSupport

/// The directories that the path of a spool stands for.
///
/// A path that begins with `~` names a directory below the home directory. A spool of workq 1.0 is below
/// a directory whose name is literally `~`, so the tasks in that directory are sent, too.
struct SpoolLocation {
  /// The directory in which new tasks are stored.
  let directory: FilePath
  /// The directory that the path names literally, if it exists and differs from `directory`.
  private(set) var literalDirectory: FilePath?

  init(_ path: FilePath) {
    let expanded = path.expandingTilde
    directory = expanded ?? path
    guard let expanded else { return }
    // With "./", a path that is pasted from a message into a shell does not name the home directory.
    let literal = FilePath(bytes: Array("./".utf8) + path.bytes)
    let isSameDirectory = Files.status(of: literal)?.isSameFile(as: Files.status(of: expanded)) == true
    literalDirectory = Self.mayExist(literal) && !isSameDirectory ? literal : nil
  }

  /// The directories whose tasks are replayed, in this order.
  ///
  /// The last directory has the newest tasks.
  var directories: [FilePath] { [literalDirectory, directory].compactMap(\.self) }

  /// The quoted directories, for a message.
  var quotedDirectories: String { directories.map { "'\($0)'" }.joined(separator: " and ") }

  /// Whether it is certain that no task was ever stored here.
  ///
  /// An empty path means that no directory could be chosen, which is an error that `Spool` reports.
  var isMissing: Bool { directory != "" && !directories.contains(where: Self.mayExist) }

  /// Returns true after any error but ENOENT, so that the error is reported when the spool is opened.
  private static func mayExist(_ path: FilePath) -> Bool {
    unsafe access(path.cString, F_OK) == 0 || errno != ENOENT
  }
}
