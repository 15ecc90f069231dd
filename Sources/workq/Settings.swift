internal import AMQP
internal import WorkQueue

/// The settings from all options, with their defaults.
struct Settings: Equatable {
  var connection = ConnectionSettings()
  var output = OutputSettings()
  var publish = PublishSettings()
  var call = CallSettings()
  var work = WorkSettings()
  var status = StatusSettings()
  var queueFamily = QueueFamilySettings()
  var peek = PeekSettings()
  var move = MoveSettings()
  /// Whether `--all-queues` was given.
  var selectsAllQueues = false
  /// How often `--watch` looks again; nil means once.
  var watchInterval: Duration?
  /// Whether `failed` and `peek` print a line for each task.
  var listsTasks = false
  var declare = DeclareSettings()
  var purge = PurgeSettings()
  var control = ControlSettings()
  /// The arguments that are not options: a body, queues, or a command.
  var operands: [String] = []
  /// Where the options stood among the operands.
  var layout: ArgumentLayout = ArgumentLayout()
  /// What is wrong with the command line, which runs all the same.
  var warnings: [String] = []
  /// Warnings that are printed even with `--quiet`.
  var unsuppressedWarnings: [String] = []
  /// What is said at a terminal: the command line is allowed, and may mean something else.
  var terminalNotes: [String] = []
  /// What is printed instead of running the subcommand.
  var textToPrint: String?
}

extension Settings {
  /// Runs code that uses one of the brokers; its errors get the brokers' addresses.
  func withBrokerLocationInErrors(_ brokers: BrokerList, body: () throws -> Void) throws {
    do {
      try body()
    } catch let error as AMQPError {
      throw Failure(error, at: brokers.locations)
    } catch let error as SignalSetupError {
      throw Failure(error, at: brokers.locations)
    }
  }

  /// The named queues, or the work queue.
  ///
  /// A waiting queue can have its name in 1.0, for which those stand that have its tasks today, the fullest first.
  func resolveQueueNames(_ operands: [String]? = nil) throws -> [String] {
    let names = try connection.queueNames(operands ?? self.operands)
    let families = names.map { QueueFamily(legacyName: $0, now: WallClock.secondsSince1970) }
    guard families.contains(where: { $0 != nil }) else { return names }
    var present: [String] = []
    try withConnection(for: "status") { link, console in
      present = []
      for (name, family) in zip(names, families) {
        let found = try family?.members.compactMap { try link.status(ofQueue: $0.name) } ?? []
        let queues = found.sorted { $0.readyCount > $1.readyCount }.map(\.name)
        if !queues.isEmpty, queues != [name] { console.debug("'\(name)' is now '\(queues[0])'") }
        present += queues.isEmpty ? [name] : queues
      }
    }
    return present
  }

  /// Connects, runs `body`, and closes the connection.
  ///
  /// With `isRepeatable` (`body` has neither changed nor printed anything), the next broker is tried after a
  /// temporary error. The purpose is the subcommand, for the connection's name at the broker.
  func withConnection(
    for purpose: String, isRepeatable: @autoclosure () -> Bool = true,
    body: (inout Connection, Console) throws -> Void
  ) throws {
    let console = output.console
    let brokers = try connection.resolveBrokers(console: console)
    var uplink = ReconnectingConnection(
      brokers: brokers, options: connection.connectionOptions(for: purpose, console: console),
      retryTimeout: .zero)
    // What a broker has answered says more than that others cannot be reached.
    var answer: AMQPError?
    try withBrokerLocationInErrors(brokers) {
      while true {
        var link: Connection
        do { link = try uplink.open() } catch { throw answer ?? error }
        // `body` may replace it, and the old one must end then.
        uplink.connection = nil
        console.debug("connected to \(link.serverVersion) at \(link.address.location)")
        do {
          try body(&link, console)
          link.close()
          return
        } catch let error as AMQPError where error.isTransient && isRepeatable() {
          (uplink.connection, answer) = (link, error)
          guard uplink.handleDisconnect(error) != nil else { throw error }
          console.debug("\(error.fullDescription); trying the next broker")
        }
      }
    }
  }
}

/// How much is printed, and in which form.
struct OutputSettings: Equatable {
  var isVerbose = false
  var isQuiet = false
  var isJSON = false
  /// Whether messages have colours; nil means at a terminal, unless NO_COLOR is set.
  var usesColor: Bool?
  /// Whether messages begin with the time.
  var hasTimestamps = false
  /// Whether messages on stderr are JSON.
  var logsJSON = false

  var console: Console { Console(self) }
  /// Whether a line at the bottom of the terminal shows the progress.
  var showsProgress: Bool { Console.stderrSupportsRedraw && !isQuiet && !isJSON }
}
