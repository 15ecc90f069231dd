internal import SystemSupport

/// A running command and its tasks: one, a batch, or with a pipe to its stdin a stream of them.
final class TaskProcess: CommandRun {
  /// The tasks without a result, by their number for the command, and by the offset in the pipe where they begin.
  private var tasks = TagWindow<(job: HeldTask, number: Int, start: UInt64)>()
  /// The results that count when the command has ended.
  var keptResults: [(job: HeldTask, line: ResultLine)] = []
  /// The task because of which it was asked to stop, and which gets its outcome.
  var blamedTask: HeldTask?

  /// Number of bytes that it had read when it was last looked at.
  private var consumedByteCount: UInt64 = 0
  /// Whether its stdin was closed, which asks it to exit.
  private(set) var isStdinClosed = false
  /// Number of results that it has written.
  private(set) var resultCount = 0
  /// Since when its oldest task is the oldest, or it has none.
  private(set) var timeLimitStart = Instant.now

  /// Number of tasks without a result.
  var unfinishedCount: Int { tasks.count }
  /// The oldest task without a result.
  var oldestTask: HeldTask? { tasks.first?.element.job }
  /// The same, if the command has begun to read it.
  var oldestTaskIfRead: HeldTask? {
    tasks.first.flatMap { hasRead(offset: $0.element.start) ? $0.element.job : nil }
  }

  /// False for a resident command with unanswered tasks: its background processes could still read the tasks from the pipe.
  override var sparesBackgroundProcesses: Bool { child.stdinPipe == nil || unfinishedCount == 0 }

  private func hasRead(offset start: UInt64) -> Bool {
    guard let pipe = child.stdinPipe else { return true }
    if start >= consumedByteCount { consumedByteCount = UInt64(pipe.consumedByteCount) }
    return start < consumedByteCount
  }

  /// Whether it works on a task; one that has all its results goes on with each of its tasks.
  func isWorking(on job: HeldTask) -> Bool {
    tasks.elements.contains { $0.job === job }
      || unfinishedCount == 0 && keptResults.contains { $0.job === job }
  }

  /// Adds the tasks that the command got with its start.
  func add(_ jobs: [HeldTask], isBatch: Bool) {
    for (index, job) in jobs.enumerated() {
      tasks.append((job, isBatch ? index + 1 : job.number, UInt64(index)), tag: UInt64(index))
    }
  }

  /// Notes how far a task is.
  ///
  /// - Returns: false if the line is a result.
  func recordProgress(_ line: ResultLine) -> Bool {
    guard let progress = line.progress else { return false }
    let meant = tasks.elements.filter { line.taskNumber == nil || $0.number == line.taskNumber }
    // A batch is worked on as a whole.
    for task in child.stdinPipe == nil ? meant[...] : meant.prefix(1) { task.job.progress = progress }
    return true
  }

  /// Takes out the task that a line is for; nil when there is none, or none that was read.
  func takeTask(numbered number: Int?) -> HeldTask? {
    let first = tasks.first?.element
    let found = number == nil ? first : tasks.elements.first { $0.number == number }
    guard let found, hasRead(offset: found.start), tasks.remove(found.start) != nil else { return nil }
    resultCount += 1
    if found.start == first?.start { timeLimitStart = .now }
    return found.job
  }

  /// Keeps a result line until the process has exited, because a signal or a timeout may still override the line.
  ///
  /// - Returns: False if the line is for none of the process's tasks, or the process is being terminated.
  func keepUntilExit(_ line: ResultLine) -> Bool {
    guard !isTerminating, let task = takeTask(numbered: line.taskNumber) else { return false }
    keptResults.append((task, line))
    return true
  }

  /// Takes out all tasks, the oldest first.
  func takeAll() -> [HeldTask] { tasks.removeAll().map(\.job) }

  // MARK: Pipe

  /// Whether it may get more tasks.
  var acceptsMoreTasks: Bool { !isStdinClosed && !isTerminating && reapTime == .never }

  /// Sends it a task, which counts as started when the command has read its first byte.
  func send(_ job: HeldTask, format: TaskFormat) {
    guard let pipe = child.stdinPipe else { return }
    if unfinishedCount == 0 { timeLimitStart = .now }
    let start = UInt64(pipe.appendedByteCount)
    tasks.append((job, job.number, start), tag: start)
    pipe.append { format.append(job, number: job.number, to: &$0) }
  }

  /// Closes its stdin; it may finish.
  func closeStdin() {
    if unfinishedCount == 0 { timeLimitStart = .now }
    isStdinClosed = true
    child.stdinPipe?.close()
  }

  /// Ends the stdin of a command that we may not signal, unless it would take a part of a task for all of it.
  override func closeStdinIfSafe() {
    if let pipe = child.stdinPipe, !pipe.hasUnsent || reapTime != .never { pipe.close() }
  }

  /// Takes out the tasks that the command cannot have begun to read, when it reads no more.
  func takeUnread() -> [HeldTask] {
    guard let pipe = child.stdinPipe else { return [] }
    let consumed = UInt64(pipe.consumedByteCount)
    let unread = tasks.elements.filter { $0.start >= consumed }
    for task in unread { _ = tasks.remove(task.start) }
    return unread.map(\.job)
  }
}
