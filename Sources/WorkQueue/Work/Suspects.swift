internal import Glibc
internal import SystemSupport

/// Tasks that may kill their workers: a copy that records the start takes the place of such a task before it runs.
///
/// 1. When a worker dies, the broker redelivers all its tasks together. Only the first of them, as many as a worker has
///    jobs, were running there: for the others no start is recorded. Of a batch or a resident command's window, all were
///    running.
/// 2. Tasks with one recorded start run side by side, because most of them are innocent. For a minute after one has come
///    back with its record, each of them runs alone, so that others are not taken for such a task, too.
struct Suspects: ~Copyable {
  enum Finding {
    case harmless
    /// The task's start must be recorded in a copy before the task runs.
    case mayBePoison
  }

  /// Tasks that start within this time of one another may have been running in the same dead worker.
  private static let closeTogether = Duration.seconds(1)
  /// After this time, the next task that came back with its record may run: one that kills its worker mostly does so at
  /// once.
  private static let trialTime = Duration.seconds(10)

  private let clock: LoopTimer
  private let jobs: Int
  /// How many tasks one process may have.
  private let size: Int
  /// Those of the last second, and whether each was the first one of its task.
  private var recordedStarts: [(time: Instant, isFirst: Bool)] = []
  /// Until when a task that has come back with its record makes others suspicious.
  private var alarmEnd = Instant.past
  /// The last task that was run alone.
  private weak var tried: Job?
  /// The last task that was started of those that may have killed a worker.
  private weak var suspect: Job?

  init(_ options: Worker.Options, clock: LoopTimer) {
    self.clock = clock
    jobs = options.jobs
    size =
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
  mutating func screen(_ job: Job, running: Int) -> Finding {
    recordedStarts.removeAll { [clock] in $0.time + Self.closeTogether <= clock.currentTime() }
    let history = job.history
    if history.starts > 0, history.isReturned { alarmEnd = clock.currentTime() + DeathTrace.concern }
    guard !history.hasKilledWorkers else { return .harmless }
    guard history.isUncounted else { return history.isSuspicious ? .mayBePoison : .harmless }
    // If one that has just started killed this worker now, the copy would be there beside its original.
    if let suspect, suspect.state == .running, clock.currentTime() < suspect.started + Self.closeTogether {
      return .harmless
    }
    guard running + recordedStarts.count < jobs * size else { return .harmless }
    let hasWorkerCrashed = job.queue.deaths.search()
    return hasWorkerCrashed ? .mayBePoison : .harmless
  }

  /// Records that a suspicious task starts, which is to be replaced, while others are running.
  ///
  /// - Returns: the number of starts that its copy records.
  mutating func recordStart(of history: DeliveryHistory, running: Int) -> Int {
    let isFirst = history.starts == 0
    let alike = recordedStarts.count { $0.isFirst == isFirst }
    let mayHaveRun =
      switch (isFirst, size) {
      // With its record, it ran alone.
      case (false, _): history.isReturned && alike == 0
      case (true, 1): running + recordedStarts.count < jobs
      // Tasks of a batch that only fills count as running.
      case (true, _): alike < jobs * size
      }
    guard mayHaveRun else { return history.starts }
    recordedStarts.append((clock.currentTime(), isFirst))
    return history.starts + 1
  }

  /// Whether a task must run alone.
  func isTrial(_ job: Job) -> Bool {
    let starts = job.history.starts
    return starts > 1 || (starts == 1 && clock.currentTime() < alarmEnd)
  }

  /// Notes a task that starts.
  mutating func started(_ job: Job) {
    if isTrial(job) { tried = job }
    if job.history.isReturned || job.history.starts > 0 { suspect = job }
  }

  /// When the next task that must run alone may start; `past` for now.
  var nextTrial: Instant {
    guard let tried, tried.state == .running else { return .past }
    return tried.started + Self.trialTime
  }
}

/// Whether another worker of the queue has died on this machine with redelivered tasks, a short time ago.
///
/// A classic queue marks a task as redelivered whatever the reason, also after a look at it or a regular stop. So a
/// worker that gets such tasks leaves a locked file, which it removes when it stops. The file of a dead worker stays, and
/// is unlocked: who finds it gives it the time as its name, for all other workers.
struct DeathTrace: ~Copyable {
  /// How long after its discovery a death concerns the other workers: by then they have its tasks.
  static let concern = Duration.seconds(60)
  /// How long an answer is used.
  private static let lease = Duration.seconds(1)
  private static let mark = "dead-"

  private let directory: FilePath?
  private let disk: Disk
  private var file: Disk.OpenFile?
  private var answer: (isFound: Bool, end: Instant)?

  /// The directory belongs to the work queue; nil means that no file would outlive a worker.
  init(in directory: FilePath?, disk: Disk = Disk()) {
    (self.directory, self.disk) = (directory, disk)
  }

  /// Looks for the files of workers, and leaves one.
  ///
  /// - Returns: whether there is that of a dead one, or none can be left.
  mutating func search() -> Bool {
    if let answer, !answer.end.hasPassed { return answer.isFound }
    var isFound = true
    do throws(FileError) {
      isFound = try look()
    } catch {
      // Without descriptors or memory, tasks cannot be replaced, either.
      guard ![EMFILE, ENFILE, ENOMEM].contains(error.code) else { return false }
    }
    answer = (isFound, .after(Self.lease))
    return isFound
  }

  private mutating func look() throws(FileError) -> Bool {
    guard let directory else { return true }
    try disk.makeDirectories(directory)
    var isFound = false
    for name in try disk.list(directory) where !name.hasPrefix(".") {
      do throws(FileError) {
        if try isDeath(name, directory + "/\(name)") { isFound = true }
      } catch let error where error.code == ENOENT {
        // Another worker has removed or renamed it.
      }
    }
    if file == nil {
      let own = try disk.open(
        directory + "/\(getpid())-\(disk.wallClockNanoseconds())", flags: O_CREAT | O_RDWR)
      _ = try disk.tryLock(own)
      file = consume own
    }
    return isFound
  }

  private func isDeath(_ name: String, _ path: FilePath) throws(FileError) -> Bool {
    let now = disk.wallClockNanoseconds()
    if name.hasPrefix(Self.mark), let time = UInt64(name.dropFirst(Self.mark.count)) {
      // Also after the clock was set back.
      let isRecent = Duration.nanoseconds(max(now, time) - min(now, time)) < Self.concern
      if !isRecent { try disk.remove(path) }
      return isRecent
    }
    let other = try disk.open(path, flags: O_RDWR)
    guard try disk.tryLock(other) else { return false }
    try disk.rename(
      path, to: FilePath(bytes: Array(path.bytes.dropLast(name.utf8.count))) + "\(Self.mark)\(now)")
    return true
  }

  /// Removes this worker's file: it stops as it was asked to.
  mutating func remove() {
    guard let file = file.take() else { return }
    // A file that stays makes the next worker careful, no more.
    try? disk.remove(file.path)
  }
}
