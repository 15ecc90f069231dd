import Foundation
import TestSupport

@testable import struct simulate.Outcome
@testable import struct simulate.Story

/// Plays a story of Tests/Simulation with a real broker, real programs and real commands.
///
/// The times between events are never shorter than in the story, but can be longer on a busy machine.
final class StoryPlayer {
  /// One start of a program.
  private struct Run {
    let name: String
    let action: Story.Action
    let program: RunningProgram
  }

  /// An action, and its time in seconds since the start of the story.
  private struct Step {
    let time: Double
    let action: () throws -> Void
  }

  private let story: Story
  private let server: Broker
  /// The virtual host that only this story uses.
  private let vhost: String
  /// The server with the URL of that virtual host.
  private let broker: Broker
  /// The proxies through which the programs connect, by the programs' names.
  private let proxies: [String: FaultProxy]
  /// The directory in which the command creates a subdirectory for each run of a task.
  private let directory: ScratchDirectory
  private let command: TemporaryFile
  private var runs: [Run] = []
  /// The file that exists while the story's time stands still, during which no new command begins its work.
  private var holdPath: String { directory.path + ".hold" }
  /// The conditions that hold once the workers that have just started are consuming.
  private var readiness: [() throws -> Bool] = []
  /// The remaining steps in the order of their times.
  private var steps: [Step] = []

  init(_ story: Story, at server: Broker) throws {
    directory = try ScratchDirectory()
    let vhost = "story-\(UUID().uuidString.prefix(8))"
    self.story = story
    self.server = server
    self.vhost = vhost
    broker = server.with(url: server.url.replacing(#/:(\d+)/.*$/#) { ":\($0.1)/\(vhost)" })
    command = try TemporaryFile(executable: Self.command)
    var proxies: [String: FaultProxy] = [:]
    for case .run(let name, _, _, _) in story.events.map(\.action) where proxies[name] == nil {
      proxies[name] = try FaultProxy(to: server)
    }
    self.proxies = proxies
    try server.addVirtualHost(
      vhost, defaultQueueType: story.conditions.defaultsToQuorum ? "quorum" : "classic")
  }

  deinit {
    if story.hasAlarm { try? server.clear(.memory) }
    runs = []
    for proxy in proxies.values { proxy.stop() }
    try? server.deleteVirtualHost(vhost)
    unlink(holdPath)
  }

  func play() throws -> Outcome {
    for event in story.events { schedule(at: event.time.seconds) { [unowned self] in try perform(event) } }
    var time = 0.0
    try holdCommands()
    while let step = steps.first {
      steps.removeFirst()
      if step.time > time {
        try waitUntil("the programs are ready", within: 30) { try readiness.allSatisfy { try $0() } }
        readiness = []
        try releaseCommands()
        try wait(step.time - time)
        time = step.time
        try holdCommands()
      }
      try step.action()
    }
    try releaseCommands()
    try waitUntil("all programs end: \(runs.map { $0.program.error })") {
      try restartServices()
      return !runs.contains { $0.program.isRunning }
    }
    try waitUntil("the broker has noticed that", within: 30) {
      try server.evaluate("length(rabbit_connection_tracking:list(<<\"\(vhost)\">>))") == "0"
    }
    return try collectOutcome()
  }

  private func schedule(at time: Double, _ action: @escaping () throws -> Void) {
    steps.insert(Step(time: time, action: action), at: steps.firstIndex { $0.time > time } ?? steps.count)
  }

  /// Keeps new commands from beginning their work, so that no task uses up its time while a slow program starts.
  private func holdCommands() throws { try Data().write(to: URL(filePath: holdPath)) }

  private func releaseCommands() throws { try FileManager.default.removeItem(atPath: holdPath) }

  /// Lets real time pass, and restarts killed services meanwhile.
  private func wait(_ seconds: Double) throws {
    let end = DispatchTime.now() + seconds
    while DispatchTime.now() < end {
      try restartServices()
      usleep(10_000)
    }
  }

  // MARK: Events

  private func perform(_ event: Story.Event) throws {
    switch event.action {
    case .queue(let name, "default"): try Program.workq("declare", name).at(broker).succeed()
    case .queue(let name, let type):
      try Peer.declare(name, #"{"x-queue-type": "\#(type)"}"#, at: broker)
    case .run(let name, _, _, _): try start(name, action: event.action)
    case .tasks(let tasks, let queue): try publish(lines(of: tasks), to: queue, at: broker)
    case .signal(let number, let name): running(name)?.signal(number)
    case .kill(let name, withinCalls: 0): running(name)?.signal(SIGKILL)
    case .cutConnections(let name, noticedAfter: .zero): proxies[name]?.cut()
    case .cutConnections(let name, let time):
      guard let proxy = proxies[name] else { return }
      let connections = 1...max(1, proxy.connections)
      proxy.halfOpen()
      schedule(at: event.time.seconds + time.seconds) {
        for number in connections { proxy.cut(only: number) }
      }
    case .alarm(let time):
      try server.raise(.memory)
      schedule(at: event.time.seconds + time.seconds) { [server] in try server.clear(.memory) }
    case .deleteQueue(let queue): try Peer.delete(queue, at: broker)
    case .borrow(let count, let queue, let time):
      try Peer.borrow(count, from: queue, for: time.seconds, at: broker)
    default: throw Program.Failed(message: "only the model can do this: \(event.description)")
    }
  }

  private func lines(of tasks: Story.Tasks) -> [String] {
    tasks.ids.map { tasks.body(of: $0) }
  }

  private func running(_ name: String) -> RunningProgram? {
    runs.last { $0.name == name && $0.program.isRunning }?.program
  }

  /// Performs a `run` action; a worker gets the script `command` instead of the story's command.
  private func start(_ name: String, action: Story.Action) throws {
    guard case .run(_, _, var arguments, let input) = action, let proxy = proxies[name] else { return }
    if let end = arguments.firstIndex(of: "--"), arguments.first == "work" {
      arguments.replaceSubrange((end + 1)..., with: [command.path, directory.path])
    }
    let queue = arguments.firstIndex(of: "-q").map { arguments[$0 + 1] }
    let text = input.map { lines(of: $0).map { "\($0)\n" }.joined() }
    let program = try Program.workq(arguments).at(broker.with(url: proxy.url(of: broker))).start(
      input: text.map { Array($0.utf8) })
    runs.append(Run(name: name, action: action, program: program))
    // A worker with several queues need not have a consumer on its first queue.
    guard let queue, arguments.first == "work", !arguments.contains("--also") else { return }
    let workers = runs.count { run in
      if case .run(_, _, let others, _) = run.action {
        others.contains(queue) && run.program.isRunning
      } else {
        false
      }
    }
    // A worker with `--count` may have cancelled its consumer already, and wait for a command that is held.
    readiness.append { [unowned self] in
      try !program.isRunning || hasCommand(program) || consumers(of: queue) >= workers
    }
  }

  private func hasCommand(_ worker: RunningProgram) -> Bool {
    let children = try? String(
      contentsOfFile: "/proc/\(worker.pid)/task/\(worker.pid)/children", encoding: .utf8)
    return children?.isEmpty == false
  }

  /// Returns the number of a queue's consumers.
  private func consumers(of queue: String) throws -> Int {
    let name = "rabbit_misc:r(<<\"\(vhost)\">>, queue, <<\"\(queue)\">>)"
    let all = "rabbit_amqqueue:consumers_all(<<\"\(vhost)\">>)"
    return try Int(
      server.evaluate("length([C || C <- \(all), proplists:get_value(queue_name, C) =:= \(name)])")) ?? 0
  }

  /// Restarts the services that were killed, after a second, as systemd would.
  private func restartServices() throws {
    for run in runs where !run.program.isRunning {
      guard case .run(_, isService: true, _, _) = run.action, running(run.name) == nil,
        runs.last(where: { $0.name == run.name })?.program === run.program
      else { continue }
      let result = try run.program.end()
      guard result.status == 128 + SIGKILL else { continue }
      usleep(1_000_000)
      try start(run.name, action: run.action)
    }
  }

  // MARK: The outcome

  /// Reads the results of the programs and of the tasks' runs, and takes all remaining messages from the queues.
  private func collectOutcome() throws -> Outcome {
    var outcome = Outcome()
    outcome.programs = try runs.map { run in
      let result = try run.program.end()
      return Outcome.ProgramResult(name: run.name, exitCode: result.status, errorOutput: result.error)
    }
    // The directory "12.3" belongs to the third run of task 12.
    let names = try FileManager.default.contentsOfDirectory(atPath: directory.path)
    for run in names.sorted(by: { ($0.count, $0) < ($1.count, $1) }) {
      let result = try? String(contentsOf: directory.url.appending(path: "\(run)/end"), encoding: .utf8)
      outcome.runs[Int(run.prefix { $0 != "." }) ?? -1, default: []].append(result ?? "interrupted")
    }
    for (queue, type) in try server.queueTypes(in: vhost) where type != "stream" {
      outcome.queues[queue] = []
      while let message = try SeenMessage.take(from: queue, at: broker) {
        let counts = ["x-delivery-count", "x-acquired-count"].compactMap { name in
          (message.headers[name] as? Int).map { (name, $0) }
        }
        outcome.queues[queue]?.append(
          Outcome.Message(
            task: message.body.isEmpty ? "-" : String(message.body.prefix { $0 != " " }),
            isRedelivered: message.properties["redelivered"] as? Bool == true, counts: counts))
      }
    }
    return outcome
  }

  /// A script that does what the bodies of its tasks say, as `SimulatedCommands` does in the model.
  ///
  /// Its argument is the directory in which it records the result of each run.
  private static let command = """
    #!/bin/sh
    cd "$1" || exit 78
    worker=$PPID runs=
    while [ -e "$1.hold" ]; do sleep 0.02; done
    while read -r task words || [ "$task" ]; do
      run=1 end=succeeded
      while ! mkdir "$task.$run" 2>/dev/null; do run=$((run + 1)); done
      for word in $words; do
        case $word in
          parks=100%) [ $end = failed ] || end=parked ;;
          fails=*) [ "$run" -gt "${word#fails=}" ] || end=failed ;;
          crashes=100%) [ $end != succeeded ] || end=crashed ;;
          kills) sleep 0.01; kill -9 "$worker"; exit ;;
          [0-9]*) sleep "$word" & ;;
          *) exit 78 ;;
        esac
      done
      runs="$runs $task.$run=$end"
    done
    wait
    read -r _ _ _ parent _ </proc/$$/stat
    [ "$parent" = "$worker" ] || exit # The worker is dead, so the result does not count.
    for run in $runs; do
      end=${run#*=} status=0
      printf %s "$end" >"${run%=*}/end"
      case $end in
        crashed) ulimit -c 0; kill -SEGV $$ ;;
        failed) status=1 ;;
        parked) status=65 ;;
      esac
      [ "$runs" = " $run" ] || echo $status >&3
      [ $end != succeeded ] || printf 'answer %s' "${run%%.*}"
    done
    [ "$runs" != " $run" ] || exit $status
    """
}

extension Story {
  /// Whether the story raises an alarm, which would block other tests on a shared broker.
  var hasAlarm: Bool { events.contains { if case .alarm = $0.action { true } else { false } } }
}
