internal import AMQP
internal import Glibc
internal import WorkQueue

/// Names the queues that have the work, when a subcommand falls back to the default queue because none is named.
///
/// The advice never changes what a subcommand does, and an error while looking for the other queues only omits it.
struct DefaultQueueAdvice {
  /// The subcommands that look for something in the default queue, with their names on the command line.
  enum Reader: String {
    case status, failed, ps, peek, retry, purge, pause, wait, work

    /// Whether the subcommand acts on all queues at a terminal.
    fileprivate var showsAllQueuesAtTerminal: Bool { [.status, .failed, .ps].contains(self) }
    /// Whether the subcommand is about workers, which can also be found without the registry.
    fileprivate var concernsWorkers: Bool { self == .ps || self == .pause }

    /// What the subcommand looks for.
    fileprivate var subject: String {
      switch self {
      case .peek, .purge, .work: "waiting tasks"
      case .failed, .retry: "failed tasks"
      case .ps, .pause: "workers"
      case .status, .wait: "tasks or workers"
      }
    }

    /// Returns whether a queue has what the subcommand looks for.
    fileprivate func findsSubject(in snapshot: QueueSnapshot) -> Bool {
      guard let status = snapshot.status else { return false }
      let role = snapshot.member.role
      return switch self {
      case .status: snapshot.mayHoldTasks
      case .peek, .purge, .work: role == .work && status.readyCount > 0
      case .failed, .retry: (role == .failed || role == .retry) && status.readyCount > 0
      case .ps, .pause: role == .work && status.consumerCount > 0
      case .wait: role != .failed && snapshot.mayHoldTasks
      }
    }
  }

  /// How long the search for the other queues may delay the subcommand.
  private static let timeout: Duration = .seconds(2)
  /// The most queues that the suggested command names.
  private static let maxSuggestedQueues: Int = 5
  /// How long a person at a terminal gets to stop `pause` before it runs its command beside other queues' workers.
  private static let secondsToInterrupt: UInt32 = 5

  private let settings: Settings
  private let reader: Reader

  init(_ settings: Settings, for reader: Reader) {
    self.settings = settings
    self.reader = reader
  }

  private var defaultQueue: String { ConnectionSettings.defaultQueue }
  private var console: Console { settings.output.console }

  private var isApplicable: Bool {
    let targetsAllQueues =
      reader.showsAllQueuesAtTerminal ? settings.targetsAllQueues : settings.selectsAllQueues
    // The operands of `work` are its command.
    let namesQueue = reader == .work ? settings.hasQueueSetting : settings.hasExplicitQueue
    guard !namesQueue, !targetsAllQueues, !console.isQuiet else { return false }
    return switch reader {
    case .pause, .ps: true
    // A worker that a script starts must not pay for further connections.
    case .work: Console.stderrIsTerminal && settings.work.additionalQueues.isEmpty
    default: !settings.hasScriptingOptions
    }
  }

  /// Whether the advice is given although the default queue has work, too.
  ///
  /// A script that finds its work there means the default queue, and cron would mail the advice after each run. But
  /// the command of `pause` may rely on all workers being paused.
  private var isGivenDespiteOwnWork: Bool { Console.stderrIsTerminal || reader == .pause }

  /// Prints the advice for the broker of a connection; `registry` is read unless the caller has done that.
  func report(near connection: Connection, registry: QueueRegistry.Entries? = nil) {
    report(at: BrokerList([connection.address]), options: connection.options, registry: registry)
  }

  /// Prints the advice for the first of the brokers that accepts a connection.
  ///
  /// - Returns: Whether the advice has named other queues.
  @discardableResult
  func report(at brokers: BrokerList, options: Connection.Options, registry: QueueRegistry.Entries? = nil)
    -> Bool
  {
    guard isApplicable else { return false }
    var queues: [String] = []
    if registry?.keys.contains(where: { $0 != defaultQueue }) != false {
      var options = options
      options.deadline = min(options.deadline, .after(Self.timeout))
      do throws(AMQPError) {
        var connector = ReconnectingConnection(brokers: brokers, options: options, retryTimeout: .zero)
        var connection = try connector.open()
        defer { connection.close() }
        try findOtherQueues(&queues, registry: registry, on: &connection)
      } catch {
        console.debug("cannot look for work in other queues: \(error.detail)")
      }
    }
    if !queues.isEmpty {
      warn(otherQueues: queues)
    } else if reader.showsAllQueuesAtTerminal {
      console.terminalNote("showing only '\(defaultQueue)' (to see all queues, use --all-queues)")
    }
    return !queues.isEmpty
  }

  private func warn(otherQueues queues: [String]) {
    let warning: String = message(otherQueues: queues)
    let runsCommand: Bool = reader == .pause && !settings.control.pauseCommand.isEmpty
    guard runsCommand, Console.stderrIsTerminal else { return console.warning(warning) }
    console.warning(
      "\(warning); \(Console.stopInstruction) within \(Self.secondsToInterrupt) s to keep the command from starting"
    )
    sleep(Self.secondsToInterrupt)
  }

  /// Adds the queues that have what the subcommand looks for, and keeps those that were found before an error.
  private func findOtherQueues(
    _ queues: inout [String], registry: QueueRegistry.Entries?, on connection: inout Connection
  ) throws(AMQPError) {
    if !isGivenDespiteOwnWork {
      let family = QueueFamily(workQueue: defaultQueue, relatedNames: registry?[defaultQueue] ?? [])
      guard try workQueuesWithSubject(among: [family], on: &connection).isEmpty else {
        if reader == .ps { queues = try busyQueuesIfDefaultIsIdle(on: &connection) }
        return
      }
    }
    var entries = registry
    if entries == nil {
      do throws(AMQPError) {
        entries = try QueueRegistry.read(at: connection.address, options: connection.options)?.entries
      } catch  where reader.concernsWorkers {
        console.debug(error.fullDescription)
      }
    }
    let families = QueueFamily.all(
      in: entries ?? [:], except: defaultQueue, guessesFailedQueues: reader == .failed || reader == .retry)
    queues = try workQueuesWithSubject(among: families, on: &connection)
    guard reader.concernsWorkers else { return }
    // The registry lacks temporary queues, and the queues of users who may not write to it.
    let answeringQueues = try QueueWorkers.collectStates(forQueue: nil, on: &connection).map(\.queue)
    queues = Set(queues + answeringQueues).subtracting([defaultQueue]).sorted()
  }

  /// Returns the queues whose tasks are running, unless the default queue is among them, and so `ps` shows a task.
  private func busyQueuesIfDefaultIsIdle(on connection: inout Connection) throws(AMQPError) -> [String] {
    let workersByQueue = try QueueWorkers.collectStates(forQueue: nil, on: &connection)
    let queues = workersByQueue.filter { $0.runningCount > 0 }.map(\.queue)
    return queues.contains(defaultQueue) ? [] : queues.sorted()
  }

  private func workQueuesWithSubject(
    among families: [QueueFamily], on connection: inout Connection
  ) throws(AMQPError) -> [String] {
    var statusReader = QueueStatusReader(families: families, verifiesEmptyQueues: false)
    let snapshotsByFamily = try statusReader.readFamilies(on: &connection)
    return snapshotsByFamily.filter { $0.all.contains(where: reader.findsSubject) }.map(\.workQueue)
  }

  /// Returns the line that names the other queues, and the command for them.
  private func message(otherQueues queues: [String]) -> String {
    "without a queue, '\(reader.rawValue)' uses only '\(defaultQueue)', but \(Quoted.names(queues)) "
      + "\(queues.count == 1 ? "has" : "have") \(reader.subject) (\(remedy(for: queues)))"
  }

  private func remedy(for queues: [String]) -> String {
    var arguments: String = Quoted.queueArgument(queues[0])
    switch reader {
    case .status, .failed, .ps, .retry: if queues.count > 1 { arguments = "--all-queues" }
    case .peek: break
    case .wait: arguments = Quoted.queueOperands(queues.prefix(Self.maxSuggestedQueues))
    // A command that is pasted must not empty a queue that the user has not chosen.
    case .purge: return "for another queue: \(settings.connection.suggestedCommand("purge", "QUEUE"))"
    case .work: arguments += " -- COMMAND"
    // A command with only some of the queues would leave workers running.
    case .pause: return "for them: \(Pause(settings: settings).suggestedCommand(for: queues))"
    }
    // A suggested `retry` without the user's filters would retry all tasks.
    guard settings.move == MoveSettings(), settings.filter == TaskFilter(), !settings.peek.includesAllStates
    else {
      return "for them, add \(arguments) to this command"
    }
    return "for them: \(settings.connection.suggestedCommand(reader.rawValue, arguments))"
  }
}
