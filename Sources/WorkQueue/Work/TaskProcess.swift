internal import SystemSupport

/// A running command and its tasks: one, a batch, or with a pipe to its stdin a stream of them.
final class TaskProcess: Run {
  /// The tasks without a result, by their number for the command, and by the offset in the pipe where they begin.
  private var tasks = TagWindow<(job: Job, number: Int, start: UInt64)>()
  /// The results that count when the command has ended.
  var answered: [(job: Job, line: ResultLine)] = []
  /// The task because of which it was asked to stop, and which gets its outcome.
  var victim: Job?

  /// Number of bytes that it had read when it was last looked at.
  private var consumed: UInt64 = 0
  /// Whether its stdin was closed, which asks it to exit.
  private(set) var isClosed = false
  /// Number of results that it has written.
  private(set) var results = 0
  /// Since when its oldest task is the oldest, or it has none.
  private(set) var since = Instant.now

  /// Number of tasks without a result.
  var load: Int { tasks.count }
  /// The oldest task without a result.
  var oldest: Job? { tasks.first?.element.job }
  /// The same, if the command has begun to read it.
  var oldestRead: Job? { tasks.first.flatMap { hasRead($0.element.start) ? $0.element.job : nil } }

  /// False for a resident command with unanswered tasks: its background processes could still read the tasks from the pipe.
  override var sparesBackgroundProcesses: Bool { child.pipe == nil || load == 0 }

  private func hasRead(_ start: UInt64) -> Bool {
    guard let pipe = child.pipe else { return true }
    if start >= consumed { consumed = UInt64(pipe.consumed) }
    return start < consumed
  }

  /// Whether it works on a task; one that has all its results goes on with each of its tasks.
  func has(_ job: Job) -> Bool {
    tasks.elements.contains { $0.job === job } || load == 0 && answered.contains { $0.job === job }
  }

  /// Adds the tasks that the command got with its start.
  func add(_ jobs: [Job], isBatch: Bool) {
    for (index, job) in jobs.enumerated() {
      tasks.append((job, isBatch ? index + 1 : job.number, UInt64(index)), tag: UInt64(index))
    }
  }

  /// Notes how far a task is.
  ///
  /// - Returns: false if the line is a result.
  func noteProgress(_ line: ResultLine) -> Bool {
    guard let progress = line.progress else { return false }
    let meant = tasks.elements.filter { line.taskNumber == nil || $0.number == line.taskNumber }
    // A batch is worked on as a whole.
    for task in child.pipe == nil ? meant[...] : meant.prefix(1) { task.job.progress = progress }
    return true
  }

  /// Takes out the task that a line is for; nil when there is none, or none that was read.
  func take(_ number: Int?) -> Job? {
    let first = tasks.first?.element
    let found = number == nil ? first : tasks.elements.first { $0.number == number }
    guard let found, hasRead(found.start), tasks.remove(found.start) != nil else { return nil }
    results += 1
    if found.start == first?.start { since = .now }
    return found.job
  }

  /// Keeps a result line until the process has exited, because a signal or a timeout may still override the line.
  ///
  /// - Returns: False if the line is for none of the process's tasks, or the process is being terminated.
  func keepUntilExit(_ line: ResultLine) -> Bool {
    guard !isEnding, let task = take(line.taskNumber) else { return false }
    answered.append((task, line))
    return true
  }

  /// Takes out all tasks, the oldest first.
  func takeAll() -> [Job] { tasks.removeAll().map(\.job) }

  // MARK: Pipe

  /// Whether it may get more tasks.
  var isOpen: Bool { !isClosed && !isEnding && ended == .never }

  /// Sends it a task, which counts as started when the command has read its first byte.
  func send(_ job: Job, _ format: TaskFormat) {
    guard let pipe = child.pipe else { return }
    if load == 0 { since = .now }
    let start = UInt64(pipe.added)
    tasks.append((job, job.number, start), tag: start)
    pipe.append { format.append(job, number: job.number, to: &$0) }
  }

  /// Closes its stdin; it may finish.
  func close() {
    if load == 0 { since = .now }
    isClosed = true
    child.pipe?.close()
  }

  /// Ends the stdin of a command that we may not signal, unless it would take a part of a task for all of it.
  override func endInput() {
    if let pipe = child.pipe, !pipe.hasUnsent || ended != .never { pipe.close() }
  }

  /// Takes out the tasks that the command cannot have begun to read, when it reads no more.
  func takeUnread() -> [Job] {
    guard let pipe = child.pipe else { return [] }
    let consumed = UInt64(pipe.consumed)
    let unread = tasks.elements.filter { $0.start >= consumed }
    for task in unread { _ = tasks.remove(task.start) }
    return unread.map(\.job)
  }
}
