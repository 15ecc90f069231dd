internal import Glibc
internal import SystemSupport

/// Tasks that may kill their workers: a copy that records the start takes the place of such a task before it runs.
///
/// 1. When a worker dies, the broker redelivers all its tasks together. Only the first of them, as many as a worker has
///    jobs, were running there: for the others no start is recorded. Of a batch or a resident command's window, all were
///    running.
/// 2. Tasks with one recorded start run side by side, because most of them are innocent. For a minute after one has come
///    back with its record, each of them runs alone, so that others are not taken for such a task, too.
struct PoisonDetector: ~Copyable {
  enum Finding {
    case harmless
    /// The task's start must be recorded in a copy before the task runs.
    case mayBePoison
  }

  /// Tasks that start within this time of one another may have been running in the same dead worker.
  private static let simultaneousStartWindow = Duration.seconds(1)
  /// After this time, the next task that came back with its record may run: one that kills its worker mostly does so at
  /// once.
  private static let isolationDuration = Duration.seconds(10)

  private let timer: LoopTimer
  private let concurrency: Int
  /// How many tasks one process may have.
  private let maxTasksPerProcess: Int
  /// Those of the last second, and whether each was the first one of its task.
  private var recordedStarts: [(time: Instant, isFirst: Bool)] = []
  /// Until when a task that has come back with its record makes others suspicious.
  private var heightenedSuspicionDeadline = Instant.past
  /// The last task that was run alone.
  private weak var lastIsolatedTask: HeldTask?
  /// The last task that was started of those that may have killed a worker.
  private weak var lastSuspectedTask: HeldTask?

  init(options: Worker.Options, timer: LoopTimer) {
    self.timer = timer
    concurrency = options.concurrency
    maxTasksPerProcess =
      switch options.command?.mode {
      case .batch(_, let size, _): size
      case .resident(_, let window, _): window
      case .perTask, nil: 1
      }
  }

  /// Whether the next task must be replaced, while `running` others run.
  ///
  /// Where the queue counts nothing, every returned task is suspicious while workers die, but in a second no more of
  /// them than a worker runs at a time.
  mutating func screen(_ job: HeldTask, runningCount running: Int) -> Finding {
    recordedStarts.removeAll { [clock = timer] in
      $0.time + Self.simultaneousStartWindow <= clock.currentTime()
    }
    let history = job.history
    if history.recordedStarts > 0, history.isRedelivered {
      heightenedSuspicionDeadline = timer.currentTime() + CrashMarker.crashRelevanceDuration
    }
    guard !history.isPoison else { return .harmless }
    guard history.isUncountedRedelivery else { return history.mayBePoison ? .mayBePoison : .harmless }
    // If one that has just started killed this worker now, the copy would be there beside its original.
    if let suspect = lastSuspectedTask, suspect.state == .running,
      timer.currentTime() < suspect.startTime + Self.simultaneousStartWindow
    {
      return .harmless
    }
    guard running + recordedStarts.count < concurrency * maxTasksPerProcess else { return .harmless }
    let hasWorkerCrashed = job.queue.crashMarker.placeAndCheckForCrash()
    return hasWorkerCrashed ? .mayBePoison : .harmless
  }

  /// Records that a suspicious task starts, which is to be replaced, while others are running.
  ///
  /// - Returns: the number of starts that its copy records.
  mutating func recordStart(of history: DeliveryHistory, runningCount running: Int) -> Int {
    let isFirst = history.recordedStarts == 0
    let alike = recordedStarts.count { $0.isFirst == isFirst }
    let mayHaveRun =
      switch (isFirst, maxTasksPerProcess) {
      // With its record, it ran alone.
      case (false, _): history.isRedelivered && alike == 0
      case (true, 1): running + recordedStarts.count < concurrency
      // Tasks of a batch that only fills count as running.
      case (true, _): alike < concurrency * maxTasksPerProcess
      }
    guard mayHaveRun else { return history.recordedStarts }
    recordedStarts.append((timer.currentTime(), isFirst))
    return history.recordedStarts + 1
  }

  /// Whether a task must run alone.
  func mustRunIsolated(_ job: HeldTask) -> Bool {
    let starts = job.history.recordedStarts
    return starts > 1 || (starts == 1 && timer.currentTime() < heightenedSuspicionDeadline)
  }

  /// Notes a task that starts.
  mutating func didStart(_ job: HeldTask) {
    if mustRunIsolated(job) { lastIsolatedTask = job }
    if job.history.isRedelivered || job.history.recordedStarts > 0 { lastSuspectedTask = job }
  }

  /// When the next task that must run alone may start; `past` for now.
  var nextIsolatedRunTime: Instant {
    guard let tried = lastIsolatedTask, tried.state == .running else { return .past }
    return tried.startTime + Self.isolationDuration
  }
}

/// Whether another worker of the queue has died on this machine with redelivered tasks, a short time ago.
///
/// A classic queue marks a task as redelivered whatever the reason, also after a look at it or a regular stop. So a
/// worker that gets such tasks leaves a locked file, which it removes when it stops. The file of a dead worker stays, and
/// is unlocked: who finds it gives it the time as its name, for all other workers.
struct CrashMarker: ~Copyable {
  /// How long after its discovery a death concerns the other workers: by then they have its tasks.
  static let crashRelevanceDuration = Duration.seconds(60)
  /// How long an answer is used.
  private static let cacheTimeToLive = Duration.seconds(1)
  private static let deadPrefix = "dead-"

  private let directory: FilePath?
  private let disk: Disk
  private var ownFile: Disk.OpenFile?
  private var cachedResult: (isFound: Bool, end: Instant)?

  /// The directory belongs to the work queue; nil means that no file would outlive a worker.
  init(in directory: FilePath?, disk: Disk = Disk()) {
    (self.directory, self.disk) = (directory, disk)
  }

  /// Looks for the files of workers, and leaves one.
  ///
  /// - Returns: whether there is that of a dead one, or none can be left.
  mutating func placeAndCheckForCrash() -> Bool {
    if let answer = cachedResult, !answer.end.hasPassed { return answer.isFound }
    var isFound = true
    do throws(FileError) {
      isFound = try scanDirectory()
    } catch {
      // Without descriptors or memory, tasks cannot be replaced, either.
      guard ![EMFILE, ENFILE, ENOMEM].contains(error.code) else { return false }
    }
    cachedResult = (isFound, .after(Self.cacheTimeToLive))
    return isFound
  }

  private mutating func scanDirectory() throws(FileError) -> Bool {
    guard let directory else { return true }
    try disk.makeDirectories(directory)
    var isFound = false
    for name in try disk.list(directory) where !name.hasPrefix(".") {
      do throws(FileError) {
        if try examineMarker(named: name, at: directory + "/\(name)") { isFound = true }
      } catch let error where error.code == ENOENT {
        // Another worker has removed or renamed it.
      }
    }
    if ownFile == nil {
      let own = try disk.open(
        directory + "/\(getpid())-\(disk.wallClockNanoseconds())", flags: O_CREAT | O_RDWR)
      _ = try disk.tryLock(own)
      ownFile = consume own
    }
    return isFound
  }

  private func examineMarker(named name: String, at path: FilePath) throws(FileError) -> Bool {
    let now = disk.wallClockNanoseconds()
    if name.hasPrefix(Self.deadPrefix), let time = UInt64(name.dropFirst(Self.deadPrefix.count)) {
      // Also after the clock was set back.
      let isRecent = Duration.nanoseconds(max(now, time) - min(now, time)) < Self.crashRelevanceDuration
      if !isRecent { try disk.remove(path) }
      return isRecent
    }
    let other = try disk.open(path, flags: O_RDWR)
    guard try disk.tryLock(other) else { return false }
    try disk.rename(
      path, to: FilePath(bytes: Array(path.bytes.dropLast(name.utf8.count))) + "\(Self.deadPrefix)\(now)")
    return true
  }

  /// Removes this worker's file: it stops as it was asked to.
  mutating func remove() {
    guard let file = ownFile.take() else { return }
    // A file that stays makes the next worker careful, no more.
    try? disk.remove(file.path)
  }
}
