import AMQP
import SystemSupport

@testable import WorkQueue

/// The parts of a worker for the queue "q", without its consumers and its loop, and with a clock that the test sets.
final class WorkerFixture {
  /// What the closures of the parts share with the fixture.
  private final class Recording {
    /// Nil for the real time.
    var time: Instant?
    var events: [WorkerEvent] = []
  }

  let environment: WorkerEnvironment
  let tasks: TaskTable
  let shutdown: Shutdown
  let throttle: Throttle
  let gates: Gates
  let sourceBroker: SourceBroker
  let registryWriter = QueueRegistryWriter(Connection.Options())
  let settler: Settler
  let keeper: DeliveryKeeper
  let scheduler: TaskScheduler
  var ageMonitor: TaskAgeMonitor
  private let recording = Recording()
  private var receivedCount = 0

  /// Creates the parts with the default options, changed by `configure`; with `time` nil, they read the real clock.
  init(
    at address: Address = .localDefault, time: Instant? = .past + .seconds(1000),
    configure: (inout Worker.Options) -> Void = { _ in }
  ) {
    var options = Worker.Options()
    options.queues = ["q"]
    configure(&options)
    recording.time = time
    let clock = LoopTimer { [recording] in recording.time ?? .now }
    let brokers = BrokerList([address])
    environment = WorkerEnvironment(
      options: options, brokers: brokers, connectionOptions: Connection.Options(), timer: clock
    ) { [recording] in recording.events.append($0) }
    tasks = TaskTable(timer: clock)
    shutdown = Shutdown(gracePeriod: options.gracePeriod, timer: clock)
    throttle = Throttle(
      rate: options.rate, pauseAfter: options.failuresBeforePause, policy: options.retryPolicy, timer: clock)
    gates = Gates(queues: environment.queues, shutdown: shutdown, throttle: throttle)
    sourceBroker = SourceBroker(configuredBrokers: brokers)
    settler = Settler(
      environment: environment, tasks: tasks, shutdown: shutdown, gates: gates, sourceBroker: sourceBroker,
      registryWriter: registryWriter)
    let sender = ClaimSender(
      environment: environment, responder: ControlResponder(connectionOptions: .init()))
    keeper = DeliveryKeeper(environment: environment, tasks: tasks, settler: settler, sender: sender)
    scheduler = TaskScheduler(
      environment: environment, tasks: tasks, shutdown: shutdown, throttle: throttle,
      sourceBroker: sourceBroker, settler: settler, keeper: keeper)
    ageMonitor = TaskAgeMonitor(
      environment: environment, tasks: tasks, sourceBroker: sourceBroker, settler: settler)
  }

  var timer: LoopTimer { environment.timer }
  var queues: [TaskQueue] { environment.queues }
  /// All events that the parts have reported.
  var events: [WorkerEvent] { recording.events }

  /// Moves the clock forward, and begins a turn.
  func advanceTime(by duration: Duration) {
    recording.time = recording.time.map { $0 + duration }
    timer.beginTurn()
  }

  /// Gives the scheduler a delivery whose message id is its body; the tags count from 1.
  @discardableResult
  func deliver(
    _ body: String, headers: FieldTable? = nil, from queueIndex: Int = 0, isRedelivered: Bool = false
  ) -> TaskScheduler.Arrival {
    var message = Message(body: Array(body.utf8))
    message.properties.messageID = body
    message.properties.timestamp = 1
    message.properties.headers = headers
    receivedCount += 1
    let delivery = Delivery(message, number: receivedCount, isRedelivered: isRedelivered)
    return scheduler.receive(delivery, from: queues[queueIndex])
  }

  /// Lets time pass, and then lets the scheduler finish and start simulated tasks as one turn of the loop would.
  func runTurn(after duration: Duration = .zero) {
    advanceTime(by: duration)
    scheduler.advance()
    settler.settleReportedTasks()
    ageMonitor.checkIfDue()
    for queue in queues { scheduler.requeueIfGated(queue) }
    scheduler.startTasks(hasPendingBarrier: false)
    tasks.assertConsistency(of: queues)
  }
}
