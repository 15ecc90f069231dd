/// The script of one simulation, which consists of the broker's conditions and of timed events.
///
/// A story has a text form that a person can read and change. `description` writes it, and `init(text:)` parses it.
struct Story: Equatable {
  /// The seed of all random choices while the story plays, such as latencies and the results of runs.
  var seed: UInt64 = 1
  var conditions = Conditions()
  var events: [Event] = []

  struct Event: Equatable {
    var time: Time
    var action: Action
  }

  /// What happens in an event; an unlabelled string is the name of a program or of a queue.
  enum Action: Equatable {
    /// Creates a queue unless it exists; the type is "classic", "quorum", or "default" for the queue that `workq` creates.
    case queue(String, type: String)
    /// Gives the queue of this name a policy with `delivery-limit`, which also applies if the queue is created later.
    case limitDeliveries(String, limit: Int)
    /// Starts `workq` under a name, with the tasks of `input` on its stdin; a service is restarted after SIGKILL.
    case run(String, isService: Bool, arguments: [String], input: Tasks?)
    /// Lets another client publish tasks.
    case tasks(Tasks, queue: String)
    case signal(Int32, program: String)
    /// Checks that each of these tasks is in no queue, and has succeeded between one and `maxSuccesses` times.
    case areDone(ClosedRange<Int>, maxSuccesses: Int)
    /// Checks how often each of these tasks has been started so far.
    case haveStarted(ClosedRange<Int>, runCount: Int, isUpperBound: Bool)
    /// Checks the number of a queue's ready and unacked messages.
    case hasMessages(String, count: Int)
    /// Checks that the latest program with this name has written a text to stdout or stderr, or has not.
    case hasSaid(String, text: String, isExpected: Bool)
    /// Checks that a worker has reported that it can neither retry nor park a task, and still has the task unacked.
    ///
    /// The task must have run `runCount` times in all.
    case holdsUnpublishable(task: Int, program: String, runCount: Int)
    /// Checks that the latest program with this name has ended with an exit code.
    case hasExited(String, code: Int32)

    // MARK: Faults

    /// Kills a program after it has begun that many system calls that others can observe, or at once for 0.
    case kill(String, withinCalls: Int)
    /// Closes a program's sockets, which the broker notices only after a delay.
    case cutConnections(String, noticedAfter: Time)
    /// Drops all traffic of a program's connections, which the broker ends after the given time.
    case silence(String, Time)
    /// Stops the broker for the given time.
    case restart(Time)
    /// Raises a memory alarm, which blocks the connections that publish.
    case alarm(Time)
    /// Lowers the broker's `max_message_size` for a while; larger messages that are in a queue are still delivered.
    case limitMessageSize(bytes: Int, duration: Time)
    /// Gives the queue of this name a policy with `max-length` for a while; the tasks of `tasks` events are not refused.
    case limitLength(String, limit: Int, duration: Time)
    case deleteQueue(String)
    /// Moves a queue's leader, which cancels the queue's consumers.
    case moveQueue(String)
    /// Leaves a queue without a leader.
    case stopQueue(String, Time)
    /// Leaves the requests to a queue without a response, as if its node had died.
    case muteQueue(String, Time)
    /// Makes `basic.consume` on a queue close the connection, as if the queue's process were gone.
    case breakQueue(String, Time)
    /// Removes a queue's consumers without sending them `basic.cancel`.
    case forgetConsumers(String)
    /// Closes a program's first channel that has unacked deliveries, with the error of a consumer timeout.
    case closeChannel(String)
    /// Lets another client hold a number of a queue's tasks for a while.
    case borrow(Int, queue: String, Time)
    /// Lets a slow reader hold a number of a queue's tasks for a while, with the readers' lock.
    case read(Int, queue: String, Time)
    /// Makes a program fail to start that many of its next commands.
    case refuseCommands(Int, program: String)

    /// Whether the action excuses that tasks run twice, or that a program fails.
    var isFault: Bool {
      switch self {
      case .queue, .run, .tasks, .signal, .areDone, .haveStarted, .hasMessages, .hasSaid, .holdsUnpublishable,
        .hasExited, .read, .limitDeliveries:
        false
      default: true
      }
    }

    var isKill: Bool { if case .kill = self { true } else { false } }

    /// How long a fault lasts; zero for a fault of one instant, and for other actions.
    var duration: Time {
      switch self {
      case .cutConnections(_, let time), .silence(_, let time), .restart(let time), .alarm(let time),
        .limitMessageSize(_, let time), .limitLength(_, _, let time), .stopQueue(_, let time),
        .muteQueue(_, let time),
        .breakQueue(_, let time), .borrow(_, _, let time), .read(_, _, let time):
        time
      default: .zero
      }
    }
  }

  /// Tasks with consecutive ids and the same behaviour.
  struct Tasks: Equatable {
    var first: Int
    var last: Int
    var behaviour: TaskBehaviour
    /// Whether another client gives the tasks a timestamp, which lets workers claim them.
    var areStamped: Bool = false

    var ids: ClosedRange<Int> { first...last }
    var count: Int { last - first + 1 }

    func body(of id: Int) -> String { "\(id) \(behaviour.description)" }
  }

  /// Whether any event is a fault.
  var hasFaultEvents: Bool { events.contains { $0.action.isFault } }
  /// Whether any event deletes a queue.
  var deletesQueue: Bool { events.contains { if case .deleteQueue = $0.action { true } else { false } } }

  /// Returns whether any event closes a channel of a program, as the consumer timeout does.
  func closesChannel(of program: Program) -> Bool {
    events.contains { $0.action == .closeChannel(program.name) }
  }

  /// Whether any event makes requests to a queue hang or fail.
  var disruptsQueue: Bool {
    events.contains { event in
      switch event.action {
      case .stopQueue, .muteQueue, .breakQueue, .limitLength: true
      default: false
      }
    }
  }

  /// Returns whether another client holds tasks unacked for at least this time.
  func borrowsTasks(forAtLeast minTime: Time) -> Bool {
    events.contains { if case .borrow(_, _, let time) = $0.action { time >= minTime } else { false } }
  }
}
