import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

private let hasThreadSanitizer = TestEnvironment.build.contains("/thread/")

/// A new thread has a copy of other tests' descriptors for a moment, and with the descriptors their locks.
@Suite(.alone, .disabled(if: hasThreadSanitizer, "ThreadSanitizer does not see a Mutex"))
struct FileThreadTests {
  private let thread = FileThread()
  private let path = FilePath("file")

  /// Submits a job that blocks, as on a stalled mount, until the test signals the returned semaphore.
  private func submitBlockedJob(on name: String) -> DispatchSemaphore {
    let gate = DispatchSemaphore(value: 0)
    thread.submit(on: FilePath(name), { gate.wait() }, completion: { _ in })
    return gate
  }

  private func poll(until condition: () -> Bool) throws {
    try waitUntil("the thread has made progress") {
      thread.poll()
      return condition()
    }
  }

  private func result<Value: Sendable>(of work: @escaping @Sendable () -> Value) throws -> Value {
    var values: [Value] = []
    thread.submit(on: path, work) { values.append($0) }
    try poll { thread.isIdle }
    try #require(values.count == 1)
    return values[0]
  }

  @Test func `jobs run in another thread, and complete in order when the owner polls`() throws {
    let owner = pthread_self()
    var completed: [Int] = []
    for number in 1...100 {
      thread.submit(
        on: path, { pthread_self() },
        completion: { runner in
          #expect(runner != owner)
          #expect(pthread_self() == owner)
          completed.append(number)
        })
    }
    #expect(completed.isEmpty)
    try poll { thread.isIdle }
    #expect(completed == Array(1...100))
    #expect(thread.nextDeadline == .never)
  }

  @Test func `a job whose result is nil completes`() throws {
    let value = try result { Int?.none }
    #expect(value == nil)
  }

  @Test func `a completion may submit the next job`() throws {
    var last = 0
    thread.submit(
      on: path, { 1 },
      completion: { first in thread.submit(on: path, { first + 1 }, completion: { last = $0 }) })
    try poll { thread.isIdle }
    #expect(last == 2)
  }

  @Test func `a finished job wakes the owner's loop`() {
    let gate = submitBlockedJob(on: "file")
    #expect(thread.nextDeadline != .never)
    var loop = EventLoop()
    thread.watch(on: &loop)
    gate.signal()
    let deadline = Instant.after(.seconds(60))
    // A signal to the test process ends a wait, too.
    while !thread.isIdle, !deadline.hasPassed {
      loop.wait(until: deadline)
      thread.poll()
    }
    #expect(!deadline.hasPassed)
  }

  @Test func `a stall ends a wait, and is reported once until all jobs have caught up`() throws {
    var reports: [String] = []
    thread.reportStall = { reports.append("\($0) \($1)") }
    let earliestStall = Instant.after(.seconds(2))
    let first = submitBlockedJob(on: "first")
    let second = submitBlockedJob(on: "second")
    thread.waitUnlessStalled()
    #expect(earliestStall.hasPassed)
    #expect(thread.stalledPath == FilePath("first"))
    #expect(thread.nextDeadline == .never)

    // The second job has its own two seconds, from the end of the first.
    let earliestSecondStall = Instant.after(.seconds(2))
    first.signal()
    try poll { thread.stalledPath == FilePath("second") }
    #expect(earliestSecondStall.hasPassed)
    #expect(reports == ["first true"])

    second.signal()
    try poll { thread.isIdle }
    #expect(thread.stalledPath == nil)
    #expect(reports == ["first true", "first false"])
  }

  @Test func `a side job delays no other job, and has no deadline`() throws {
    let gate = DispatchSemaphore(value: 0)
    var completed: [String] = []
    thread.submitSideJob(on: path, { gate.wait() }, completion: { completed.append("slow") })
    thread.submitSideJob(on: path, {}, completion: { completed.append("fast") })
    thread.submit(on: path, {}, completion: { completed.append("usual") })
    try poll { completed.count == 2 }
    #expect(!thread.isIdle)
    #expect(thread.nextDeadline == .never)
    gate.signal()
    try poll { thread.isIdle }
    #expect(completed.last == "slow")
  }

  @Test func `the thread leaves signals to its owner`() throws {
    let unblocked = try result {
      var mask = sigset_t()
      pthread_sigmask(SIG_BLOCK, nil, &mask)
      return [SIGINT, SIGTERM, SIGCHLD, SIGPIPE].filter { sigismember(&mask, $0) == 0 }
    }
    #expect(unblocked.isEmpty)
  }

  @Test(.disabled(if: TestEnvironment.isSanitized, "ThreadSanitizer needs a single table of descriptors"))
  func `a file that a job opens is open in later jobs, and not in the owner's thread`() throws {
    let file = try TemporaryFile("")
    let descriptor = try result { [name = file.path] in open(name, O_RDONLY | O_CLOEXEC) }
    let isOpen: @Sendable () -> Bool = { [name = URL(filePath: file.path).lastPathComponent] in
      let target = try? FileManager.default.destinationOfSymbolicLink(
        atPath: "/proc/thread-self/fd/\(descriptor)")
      return target?.contains(name) == true
    }
    try expect(result(of: isOpen), equals: true)
    #expect(!isOpen())
    try expect(result { close(descriptor) }, equals: 0)
  }
}
