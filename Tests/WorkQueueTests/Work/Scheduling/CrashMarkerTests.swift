import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.alone) struct CrashMarkerTests {
  private let scratch: ScratchDirectory

  init() throws { scratch = try ScratchDirectory.inMemory() }

  @Test func `tells later workers of a dead one, and nobody of those that run or stopped`() {
    let directory = FilePath("\(scratch.path)/q")
    var answers: [Bool] = []
    var running = CrashMarker(in: directory)
    answers.append(running.placeAndCheckForCrash())
    do {
      var stopped = CrashMarker(in: directory)
      answers.append(stopped.placeAndCheckForCrash())
      stopped.remove()
    }
    do {
      // As in a crash, the marker is closed and not removed.
      var dead = CrashMarker(in: directory)
      answers.append(dead.placeAndCheckForCrash())
    }
    #expect(answers == [false, false, false])
    var third = CrashMarker(in: directory)
    var fourth = CrashMarker(in: directory)
    answers = [third.placeAndCheckForCrash(), fourth.placeAndCheckForCrash(), third.placeAndCheckForCrash()]
    #expect(answers == [true, true, true])
    running.remove()
  }

  @Test func `forgets a dead worker a minute after it was found`() {
    var disk = Disk()
    let directory = FilePath("\(scratch.path)/q")
    do {
      var dead = CrashMarker(in: directory)
      _ = dead.placeAndCheckForCrash()
    }
    var finder = CrashMarker(in: directory)
    let start = disk.wallClockNanoseconds()
    disk.wallClockNanoseconds = { start + 50_000_000_000 }
    var second = CrashMarker(in: directory, disk: disk)
    disk.wallClockNanoseconds = { start + 70_000_000_000 }
    var third = CrashMarker(in: directory, disk: disk)
    let answers = [
      finder.placeAndCheckForCrash(), second.placeAndCheckForCrash(), third.placeAndCheckForCrash(),
    ]
    #expect(answers == [true, true, false])
  }

  @Test func `removes the marker of a crash in the distant future`() throws {
    let directory = "\(scratch.path)/q"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    try Data().write(to: URL(filePath: "\(directory)/dead-\(UInt64.max)"))
    var trace = CrashMarker(in: FilePath(directory))
    let isFound = trace.placeAndCheckForCrash()
    #expect(!isFound)
  }

  @Test func `is careful where no file can be left`() {
    var none = CrashMarker(in: nil)
    var unwritable = CrashMarker(in: "/dev/null/q")
    let answers = [none.placeAndCheckForCrash(), unwritable.placeAndCheckForCrash()]
    #expect(answers == [true, true])
  }
}
