/// A snapshot of the queue that `peek` or `failed` browses, or from which `move` or `retry` takes tasks.
struct SourceQueue {
  let name: String
  /// The queue to which the tasks are moved; nil if the program only browses.
  let target: String?
  /// Whether the source or the target did not exist.
  let isMissing: Bool
  /// The ids of the ready tasks, in their order.
  let tasks: [Int]
  private let useCount: Int
  /// The messages that other programs held, and may requeue at any time.
  private let heldMessages: [QueuedMessage]
  private let time: Time

  /// Takes the snapshot for a program that starts; returns nil if its subcommand has no source queue.
  init?(of program: Program, in broker: Broker) {
    let words = program.arguments
    guard words.count > 1 else { return nil }
    switch words[0] {
    case "peek":
      name = words[1]
      target = nil
    case "failed":
      name = "\(words[1]).failed"
      target = nil
    case "retry":
      name = "\(words[1]).failed"
      target = words[1]
    case "move":
      name = words[1]
      target = words[2]
    default: return nil
    }
    isMissing = [name, target ?? name].contains { broker.queues[$0] == nil }
    let queue = broker.queues[name]
    tasks = queue?.ready.compactMap(\.task?.id) ?? []
    useCount = queue?.useCount ?? 0
    heldMessages = queue?.unacked.values.map(\.message) ?? []
    time = broker.world.now
  }

  /// Returns whether all enqueues, deliveries and requeues since the snapshot were those of `program`.
  func isUsedOnly(by program: Program, queue: BrokerQueue) -> Bool {
    let ownUseCount = program.deliveredCounts[name, default: 0] + program.publishedCounts[name, default: 0]
    return queue.useCount - useCount == ownUseCount && heldMessages.allSatisfy { $0.readyTime <= time }
  }
}

/// The rules for `peek`, `failed`, `move` and `retry`.
extension Checks {
  /// Checks the exit code, and the number of moved tasks that the program has reported.
  func checkBrowser(_ run: Player.ProgramRun) {
    let program = run.program
    guard let source = run.source, program.fatalSignal == nil else { return }
    var allowed: Set<Int32> = player.hasFaults ? ExitCode.allowedWithFaults : [ExitCode.ok]
    if player.hasFaults, source.target != nil { allowed.insert(ExitCode.partiallyPublished) }
    if source.isMissing || player.story.deletesQueue || player.story.closesChannel(of: program) {
      allowed.insert(ExitCode.configuration)
    }
    if run.signalCount == 0 { checkExitCode(of: program, allowed: allowed, quotesLastError: true) }
    guard let target = source.target else { return }
    let reported = String(decoding: program.output, as: UTF8.self).matches(of: #/: (\d+) moved/#)
      .reduce(0) { $0 + (Int($1.1) ?? 0) }
    let published = program.publishedCounts[target, default: 0]
    let mustBeExact = program.hasSucceeded && !player.hasFaults
    if reported > published || (mustBeExact && reported < published) {
      world.reportViolation("\(program.name) says that \(reported) tasks are moved, and \(published) are")
    }
  }

  /// Checks that the source queue still has its tasks in their order, except for the tasks that the program moved.
  func checkSource(_ run: Player.ProgramRun) {
    guard let source = run.source, let queue = player.broker.queues[source.name], !player.hasFaults
    else { return }
    let wasStoppedWhileBrowsing = source.target == nil && run.signalCount == 1
    guard run.program.hasSucceeded || wasStoppedWhileBrowsing else { return }
    guard source.isUsedOnly(by: run.program, queue: queue) else { return }
    let tasks = queue.ready.compactMap(\.task?.id)
    let maxCount = source.target == nil ? 0 : (run.program.number(of: "-c") ?? .max)
    let selectedID = run.program.value(of: "--id")
    let isSelected = source.tasks.map { selectedID == nil || selectedID == "id-\($0)" }
    let taken = source.tasks.indices.filter { isSelected[$0] }.prefix(maxCount)
    let expected = source.tasks.indices.filter { !taken.contains($0) }.map { source.tasks[$0] }
    // A browser that is stopped while it replaces the tasks by copies leaves those copies behind the other tasks.
    let mayReorder = wasStoppedWhileBrowsing && run.program.publishedCounts[source.name] != nil
    if mayReorder ? tasks.sorted() != expected.sorted() : tasks != expected {
      world.reportViolation(
        "\(run.program.name) leaves the tasks \(tasks) in \(source.name), and not \(expected)")
    }
  }
}
