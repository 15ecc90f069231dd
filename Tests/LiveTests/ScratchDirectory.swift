import Foundation

/// A temporary directory that is removed after the test.
final class ScratchDirectory {
  let path = FileManager.default.temporaryDirectory.appending(path: "workq-scratch-\(UUID().uuidString)")
    .path

  init() throws {
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }
  deinit { try? FileManager.default.removeItem(atPath: path) }
}
