import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.alone) struct DeathTraceTests {
  private let scratch: Scratch

  init() throws { scratch = try Scratch() }

  @Test func `tells later workers of a dead one, and nobody of those that run or stopped`() {
    let directory = FilePath("\(scratch.path)/q")
    var answers: [Bool] = []
    var running = DeathTrace(in: directory)
    answers.append(running.search())
    do {
      var stopped = DeathTrace(in: directory)
      answers.append(stopped.search())
      stopped.remove()
    }
    do {
      // Its file is closed, and stays.
      var dead = DeathTrace(in: directory)
      answers.append(dead.search())
    }
    #expect(answers == [false, false, false])
    var third = DeathTrace(in: directory)
    var fourth = DeathTrace(in: directory)
    answers = [third.search(), fourth.search(), third.search()]
    #expect(answers == [true, true, true])
    running.remove()
  }

  @Test func `forgets a dead worker a minute after it was found`() {
    var disk = Disk()
    let directory = FilePath("\(scratch.path)/q")
    do {
      var dead = DeathTrace(in: directory)
      _ = dead.search()
    }
    var finder = DeathTrace(in: directory)
    let start = disk.wallClockNanoseconds()
    disk.wallClockNanoseconds = { start + 50_000_000_000 }
    var second = DeathTrace(in: directory, disk: disk)
    disk.wallClockNanoseconds = { start + 70_000_000_000 }
    var third = DeathTrace(in: directory, disk: disk)
    let answers = [finder.search(), second.search(), third.search()]
    #expect(answers == [true, true, false])
  }

  @Test func `removes the trace of a death in the distant future`() throws {
    let directory = "\(scratch.path)/q"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    try Data().write(to: URL(filePath: "\(directory)/dead-\(UInt64.max)"))
    var trace = DeathTrace(in: FilePath(directory))
    let isFound = trace.search()
    #expect(!isFound)
  }

  @Test func `is careful where no file can be left`() {
    var none = DeathTrace(in: nil)
    var unwritable = DeathTrace(in: "/dev/null/q")
    let answers = [none.search(), unwritable.search()]
    #expect(answers == [true, true])
  }
}
