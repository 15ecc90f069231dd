/// The queue that `peek` and `failed` look at, and from which `move` and `retry` take tasks, as it was when they started.
struct SourceQueue {
  let name: String
  /// Where the tasks go; nil for a look.
  let target: String?
  /// Whether one of the queues was missing.
  let isMissing: Bool
  /// The waiting tasks in their order.
  let tasks: [Int]
  /// How often the queue had been used.
  fileprivate let useCount: Int

  /// nil for other programs.
  init?(of program: Program, in broker: Broker) {
    let words = program.arguments
    guard words.count > 1 else { return nil }
    switch words[0] {
    case "peek": (name, target) = (words[1], nil)
    case "failed": (name, target) = ("\(words[1]).failed", nil)
    case "retry": (name, target) = ("\(words[1]).failed", words[1])
    case "move": (name, target) = (words[1], words[2])
    default: return nil
    }
    isMissing = [name, target ?? name].contains { broker.queues[$0] == nil }
    let queue = broker.queues[name]
    (tasks, useCount) = (queue?.ready.compactMap(\.task?.id) ?? [], queue?.useCount ?? 0)
  }

  /// Whether nobody else has used the queue since then.
  func isUntouched(_ queue: BrokerQueue, but program: Program) -> Bool {
    queue.useCount - useCount == program.deliveredCounts[name, default: 0]
      + program.publishedCounts[name, default: 0]
  }
}

/// What the programs promise that look at tasks, or move them.
extension Checks {
  func checkBrowser(_ run: Player.ProgramRun) {
    let program = run.program
    guard let source = run.source, program.waitStatus & 0x7f == 0 else { return }
    let mayMiss =
      source.isMissing
      || player.story.events.contains { if case .deleteQueue = $0.action { true } else { false } }
    var allowed: Set<Int32> = player.hasFaults ? [0, 69, 75] : [0]
    if player.hasFaults, source.target != nil { allowed.insert(3) }
    if mayMiss { allowed.insert(78) }
    if run.signalCount == 0, !allowed.contains(program.exitCode) {
      let errors = String(decoding: program.errorOutput, as: UTF8.self)
      world.reportViolation(
        "\(program.name) ends with \(program.exitCode): \(errors.split(separator: "\n").last ?? "")")
    }
    guard let target = source.target else { return }
    let moved = String(decoding: program.output, as: UTF8.self).matches(of: #/: (\d+) moved/#)
      .reduce(0) { $0 + (Int($1.1) ?? 0) }
    let published = program.publishedCounts[target, default: 0]
    if moved > published || program.exitCode == 0 && !player.hasFaults && moved < published {
      world.reportViolation("\(program.name) says that \(moved) tasks are moved, and \(published) are")
    }
  }

  /// What has waited in a queue is there when the program ends, in the same order, but for the tasks that it has moved.
  func checkSource(_ run: Player.ProgramRun) {
    guard let source = run.source, let queue = player.broker.queues[source.name], !player.hasFaults,
      run.program.waitStatus == 0 || source.target == nil && run.signalCount == 1,
      source.isUntouched(queue, but: run.program)
    else { return }
    let tasks = queue.ready.compactMap(\.task?.id)
    let (count, chosen) = (run.program.number(of: "-c") ?? .max, run.program.value(of: "--id"))
    let isTaken = source.tasks.map { chosen == nil || chosen == "id-\($0)" }
    let taken = source.target == nil ? [] : source.tasks.indices.filter { isTaken[$0] }.prefix(count)
    let expected = source.tasks.indices.filter { !taken.contains($0) }.map { source.tasks[$0] }
    if tasks != expected {
      world.reportViolation(
        "\(run.program.name) leaves the tasks \(tasks) in \(source.name), and not \(expected)")
    }
  }
}
