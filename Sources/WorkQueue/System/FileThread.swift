internal import CSystem
internal import Glibc
internal import Synchronization
package import SystemSupport

/// Makes system calls on files in a thread, one job after the other, so that a stalled mount does not block the loop.
///
/// 1. Only a job's `work` runs in the thread. Everything else, including completions, happens in the owner's thread.
/// 2. A descriptor that a job opens is valid only in later jobs, because the thread has a table of descriptors of its
///    own. A new command would otherwise inherit the file, and the worker would wait while that child closes it, which on
///    NFS and FUSE involves the server.
/// 3. The thread never ends. If it cannot be created, as in old container engines, each job runs when it is submitted.
/// 4. A side job may be slow on a healthy disk, as fsync(2) is. It gets a further thread, which shares the descriptors, so
///    it delays no other job, and never counts as a stall.
package final class FileThread {
  /// What the two threads share.
  private final class Mailbox: Sendable {
    let jobs: Mutex<[@Sendable () -> Void]> = Mutex([])
    /// A blocking eventfd(2) that is readable when there are new jobs.
    let jobCounter: Int32 = csystem_blocking_event_counter()
    /// An eventfd(2) that is readable when a job has finished.
    let resultCounter: Int32 = csystem_event_counter()
  }

  private final class ResultBox<Value: Sendable>: Sendable {
    let value: Mutex<Value?> = Mutex(nil)
  }

  private struct PendingJob {
    let path: FilePath
    /// Returns the call of the job's completion with its result; nil until the work is done.
    let takeCompletion: () -> (() -> Void)?
  }

  /// How long one job may take before its file counts as stalled.
  private static let stallTimeout: Duration = .seconds(2)

  /// Gets the path of the file once when it stalls, and again with `false` when all jobs have caught up.
  package var reportStall: (_ path: FilePath, _ isStalled: Bool) -> Void = { _, _ in }
  private let mailbox: Mailbox = Mailbox()
  private let hasThread: Bool
  private var pendingJobs: Fifo<PendingJob> = Fifo()
  private var sideJobs: [PendingJob] = []
  /// When the oldest pending job counts as stalled.
  private var stallTime: Instant = .never
  /// The file that was reported as stalled, until no job is pending.
  private var reportedPath: FilePath?
  /// The file of the job that has taken too long, as of the last `poll()`.
  package private(set) var stalledPath: FilePath?
  /// When a stalled job has last finished.
  private(set) var lastStallEndTime: Instant = .past

  package init() { hasThread = Self.startThread(serving: mailbox) }

  package var isIdle: Bool { pendingJobs.isEmpty && sideJobs.isEmpty }
  /// Whether a job other than a side job is pending.
  var hasQueuedJobs: Bool { !pendingJobs.isEmpty }
  /// When to call `poll()` if the descriptor of `watch(on:)` does not become readable before.
  var nextDeadline: Instant {
    guard hasQueuedJobs, stalledPath == nil else { return .never }
    return hasThread ? stallTime : .past
  }

  func watch(on loop: inout EventLoop) { if hasThread, !isIdle { loop.watch(mailbox.resultCounter) } }

  /// Has the thread do some work on a file; a later `poll()` passes the result to `completion`.
  package func submit<Value: Sendable>(
    on path: FilePath, _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
  ) {
    let (job, pendingJob) = Self.makeJob(on: path, work, completion: completion)
    if !hasQueuedJobs { stallTime = .after(Self.stallTimeout) }
    pendingJobs.append(pendingJob)
    guard hasThread else { return job() }
    mailbox.jobs.withLock { $0.append(job) }
    Self.increment(mailbox.jobCounter)
  }

  /// Has a further thread do some work once the earlier jobs have finished; without such a thread, this is a usual job.
  func submitSideJob<Value: Sendable>(
    on path: FilePath, _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
  ) {
    let (job, pendingJob) = Self.makeJob(on: path, work, completion: completion)
    submit(on: path) { [mailbox, hasThread] in
      guard hasThread else { return job() }
      let startError = startDetachedThread {
        job()
        Self.increment(mailbox.resultCounter)
      }
      if startError != nil { job() }
    } completion: { [self] in
      sideJobs.append(pendingJob)
    }
  }

  /// Returns what a thread runs for some work, and what the owner keeps until then.
  private static func makeJob<Value: Sendable>(
    on path: FilePath, _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
  ) -> (job: @Sendable () -> Void, pendingJob: PendingJob) {
    let result = ResultBox<Value>()
    let job: @Sendable () -> Void = {
      let value = work()
      result.value.withLock { $0 = value }
    }
    return (
      job, PendingJob(path: path) { result.value.withLock { $0 }.map { value in { completion(value) } } }
    )
  }

  /// Calls the completions of the jobs that have finished, and notices a stall; this never blocks.
  package func poll() {
    guard !isIdle else { return }
    if hasThread { Self.reset(mailbox.resultCounter) }
    while let completion = pendingJobs.first?.takeCompletion() {
      _ = pendingJobs.popFirst()
      stallTime = .after(Self.stallTimeout)
      if stalledPath.take() != nil { lastStallEndTime = .now }
      completion()
    }
    for job in exchange(&sideJobs, with: []) {
      if let completion = job.takeCompletion() { completion() } else { sideJobs.append(job) }
    }
    if !hasQueuedJobs, let path = reportedPath.take() { reportStall(path, false) }
    guard let job = pendingJobs.first, stallTime.hasPassed else { return }
    stalledPath = job.path
    guard reportedPath == nil else { return }
    reportedPath = job.path
    reportStall(job.path, true)
  }

  /// Blocks until all jobs have finished, or one has stalled.
  package func waitUnlessStalled() {
    poll()
    while !isIdle, stalledPath == nil {
      EventLoop.wait(for: [mailbox.resultCounter], until: nextDeadline)
      poll()
    }
  }

  // MARK: The thread

  /// Starts the thread, and returns whether that has succeeded.
  private static func startThread(serving mailbox: Mailbox) -> Bool {
    guard mailbox.jobCounter >= 0, mailbox.resultCounter >= 0 else { return false }
    return startDetachedThread { serve(mailbox) } == nil
  }

  private static func serve(_ mailbox: Mailbox) {
    csystem_unshare_descriptors(mailbox.jobCounter, mailbox.resultCounter)
    while true {
      reset(mailbox.jobCounter)
      for job in mailbox.jobs.withLock({ exchange(&$0, with: []) }) {
        job()
        increment(mailbox.resultCounter)
      }
    }
  }

  private static func increment(_ counter: Int32) {
    _ = unsafe write(counter, [1 as UInt64], MemoryLayout<UInt64>.size)
  }

  /// Sets an eventfd(2) to zero; a blocking one first waits until it is not zero.
  private static func reset(_ counter: Int32) { _ = Files.read(MemoryLayout<UInt64>.size, from: counter) }
}
