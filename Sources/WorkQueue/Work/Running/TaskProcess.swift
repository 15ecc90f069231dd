internal import SystemSupport

/// A process of the command together with its tasks: one task, a batch, or for a resident command a stream of tasks.
final class TaskProcess: CommandRun {
  /// A task for which the process has not written a result line.
  private struct UnfinishedTask {
    let task: HeldTask
    /// The number by which the process's result lines name the task.
    let number: Int
    /// Where the task begins in the stream to a resident command's stdin; otherwise its index in the batch.
    let offset: UInt64
  }

  /// The unfinished tasks by their offsets, which is the oldest first.
  private var unfinishedTasks: TagWindow<UnfinishedTask> = TagWindow()
  /// The result lines that take effect when the process has exited; a resident command's lines take effect at once
  /// instead.
  private(set) var keptResults: [(task: HeldTask, line: ResultLine)] = []
  /// The task because of which the process was terminated or has exited, and which therefore gets the process's
  /// failure.
  var blamedTask: HeldTask?
  /// The result that replaces a success, because the finished process has not done its tasks; nil if a success counts.
  var undoneResult: RunResult?

  /// A cache of how many bytes the process has read from its stdin pipe, which takes a system call to find out.
  private var consumedByteCount: UInt64 = 0
  /// Whether the worker has closed the stdin pipe, which asks a resident command to exit.
  private(set) var isStdinClosed: Bool = false
  /// The number of valid result lines so far.
  private(set) var resultCount: Int = 0
  /// When the current time limit began: when the oldest task became the oldest, or the process ran out of tasks.
  private(set) var timeLimitStart: Instant = .now

  var isResident: Bool { child.stdinPipe != nil }
  var unfinishedCount: Int { unfinishedTasks.count }
  var oldestTask: HeldTask? { unfinishedTasks.first?.element.task }
  /// The oldest unfinished task, or else the first one whose result line awaits the exit.
  var anyTask: HeldTask? { oldestTask ?? keptResults.first?.task }
  /// The oldest unfinished task, unless the process has not begun to read it.
  var oldestTaskIfRead: HeldTask? {
    guard let oldest = unfinishedTasks.first?.element, hasRead(offset: oldest.offset) else { return nil }
    return oldest.task
  }

  /// False for a resident command with unfinished tasks, because its background processes could still read them from
  /// the pipe.
  override var sparesBackgroundProcesses: Bool { !isResident || unfinishedCount == 0 }

  private func hasRead(offset: UInt64) -> Bool {
    guard let pipe = child.stdinPipe else { return true }
    if offset >= consumedByteCount { consumedByteCount = UInt64(pipe.consumedByteCount) }
    return offset < consumedByteCount
  }

  /// Returns whether cancelling a task must stop this process.
  ///
  /// A process that has written all its result lines and is still running counts as working on each of its tasks.
  func isWorking(on task: HeldTask) -> Bool {
    if unfinishedCount == 0 { return keptResults.contains { $0.task === task } }
    return unfinishedTasks.elements.contains { $0.task === task }
  }

  /// Adds the tasks that the process was started with; the tasks of a batch are numbered from 1.
  func add(_ tasks: [HeldTask], isBatch: Bool) {
    for (index, task) in tasks.enumerated() {
      append(UnfinishedTask(task: task, number: isBatch ? index + 1 : task.number, offset: UInt64(index)))
    }
  }

  private func append(_ unfinished: UnfinishedTask) {
    unfinishedTasks.append(unfinished, tag: unfinished.offset)
  }

  // MARK: Result lines

  /// Stores the progress in a line with the task that the line names.
  ///
  /// A line without a number is about the whole of a batch, or about the oldest task of a resident command.
  ///
  /// - Returns: False if the line is not a progress line.
  func recordProgress(_ line: ResultLine) -> Bool {
    guard let progress = line.progress else { return false }
    let matches = unfinishedTasks.elements.filter { line.taskNumber == nil || $0.number == line.taskNumber }
    for match in isResident ? matches.prefix(1) : matches[...] { match.task.progress = progress }
    return true
  }

  /// Removes and returns the task that a result line names; nil as the number names the oldest task.
  ///
  /// The result is nil if the process has no such task, or has not begun to read it.
  func takeTask(numbered number: Int?) -> HeldTask? {
    let oldest = unfinishedTasks.first?.element
    let match = number == nil ? oldest : unfinishedTasks.elements.first { $0.number == number }
    guard let match, hasRead(offset: match.offset) else { return nil }
    _ = unfinishedTasks.remove(match.offset)
    resultCount += 1
    if match.offset == oldest?.offset { timeLimitStart = .now }
    return match.task
  }

  /// Keeps a result line until the process has exited, because a signal or a timeout may still override the line.
  ///
  /// - Returns: False if the line is for none of the process's tasks, or the process is being terminated.
  func keepUntilExit(_ line: ResultLine) -> Bool {
    guard !isTerminating else { return false }
    guard let task = takeTask(numbered: line.taskNumber) else { return false }
    keptResults.append((task, line))
    return true
  }

  /// Removes and returns all unfinished tasks, the oldest first.
  func takeAll() -> [HeldTask] { unfinishedTasks.removeAll().map(\.task) }

  // MARK: The stdin of a resident command

  var acceptsMoreTasks: Bool { !isStdinClosed && lifecycle.isRunning }

  /// Buffers a task for the process's stdin; the task can be blamed for an exit once the process has read its first
  /// byte.
  func send(_ task: HeldTask, format: TaskFormat) {
    guard let pipe = child.stdinPipe else { return }
    if unfinishedCount == 0 { timeLimitStart = .now }
    append(UnfinishedTask(task: task, number: task.number, offset: UInt64(pipe.appendedByteCount)))
    pipe.append { format.append(task, number: task.number, to: &$0) }
  }

  /// Closes the process's stdin, which asks it to finish its tasks and exit.
  func closeStdin() {
    if unfinishedCount == 0 { timeLimitStart = .now }
    isStdinClosed = true
    child.stdinPipe?.close()
  }

  /// Removes and returns the tasks of which the process has not read a byte; call this once the process has stopped
  /// reading.
  func takeUnread() -> [HeldTask] {
    guard let pipe = child.stdinPipe else { return [] }
    let consumed = UInt64(pipe.consumedByteCount)
    let unread = unfinishedTasks.elements.filter { $0.offset >= consumed }
    for unfinished in unread { _ = unfinishedTasks.remove(unfinished.offset) }
    return unread.map(\.task)
  }
}
