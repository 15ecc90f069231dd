import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests the search for a program in PATH.
@Suite(.alone) struct ProgramPathTests {
  @Test func `finds the first executable file in PATH`() throws {
    let root = try ScratchDirectory()
    let previous = getenv("PATH").map { String(cString: $0) } ?? ""
    defer { setenv("PATH", previous, 1) }
    for (directory, mode) in [("plain", 0o644), ("good", 0o755), ("late", 0o755)] {
      let url = root.url.appending(path: directory)
      try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
      try Data("#!/bin/sh\nexit 7\n".utf8).write(to: url.appending(path: "tool"))
      try #require(chmod(url.appending(path: "tool").path, mode_t(mode)) == 0)
    }
    func find(_ path: String, _ name: String = "tool") throws -> String {
      setenv("PATH", path, 1)
      return String(
        decoding: try ProgramPath.find(Array(name.utf8)).dropLast().map { UInt8(bitPattern: $0) },
        as: UTF8.self)
    }
    func failure(_ path: String, _ name: String = "tool") -> Int32? {
      (#expect(throws: SystemError.self) { try find(path, name) })?.code
    }
    let all = ["nowhere", "plain", "good", "late"].map { root.url.appending(path: $0).path }
    try expect(find(all.joined(separator: ":")), equals: "\(all[2])/tool")
    try expect(find("relative::\(all[2])"), equals: "\(all[2])/tool")
    try expect(find(all[0], "\(all[3])/tool"), equals: "\(all[3])/tool")
    #expect(failure(all[0]) == ENOENT)
    #expect(failure("\(all[1]):\(all[0])") == EACCES)
    #expect(failure(all[2], "") == ENOENT)
    #expect(failure(all[2], "./some/tool") == ENOENT)
  }
}
