import Foundation
import TestSupport

@testable import struct simulate.Outcome
@testable import struct simulate.Story

/// Plays a story of Tests/Simulation with a real broker, real programs and real commands.
///
/// The times between events are never shorter than in the story, but can be longer on a busy machine.
final class StoryPlayer {
  private typealias Run = (name: String, action: Story.Action, program: RunningProgram)

  private let story: Story
  private let server: Broker
  /// The story has a virtual host of its own.
  private let vhost: String
  private let broker: Broker
  /// What its programs use.
  private let proxies: [String: FaultProxy]
  /// Has a directory for each run of a task.
  private let directory = FileManager.default.temporaryDirectory.appending(
    path: "workq-story-\(UUID().uuidString)")
  private let command: TemporaryFile
  private var runs: [Run] = []
  /// Whether the programs that have just started do their work.
  private var readiness: [() throws -> Bool] = []
  /// What is to be done, and when, in seconds of the story.
  private var steps: [(time: Double, action: () throws -> Void)] = []

  init(_ story: Story, at server: Broker) throws {
    let vhost = "story-\(UUID().uuidString.prefix(8))"
    (self.story, self.server, self.vhost) = (story, server, vhost)
    broker = server.with(url: server.url.replacing(#/:(\d+)/.*$/#) { ":\($0.1)/\(vhost)" })
    command = try TemporaryFile(executable: Self.command)
    var proxies: [String: FaultProxy] = [:]
    for case .run(let name, _, _, _) in story.events.map(\.action) where proxies[name] == nil {
      proxies[name] = try FaultProxy(to: server)
    }
    self.proxies = proxies
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    try server.addVirtualHost(
      vhost, defaultQueueType: story.conditions.defaultsToQuorum ? "quorum" : "classic")
  }

  deinit {
    if story.hasAlarm { try? server.clear(.memory) }
    runs = []
    for proxy in proxies.values { proxy.stop() }
    try? server.deleteVirtualHost(vhost)
    try? FileManager.default.removeItem(at: directory)
  }

  func play() throws -> Outcome {
    for event in story.events { at(event.time.seconds) { [unowned self] in try happen(event) } }
    var time = 0.0
    while let step = steps.first {
      steps.removeFirst()
      if step.time > time {
        try waitUntil("the programs are ready", within: 30) { try readiness.allSatisfy { try $0() } }
        readiness = []
        try wait(step.time - time)
        time = step.time
      }
      try step.action()
    }
    try waitUntil("all programs end: \(runs.map { $0.program.error })") { try !restartServices() }
    try waitUntil("the broker has noticed that", within: 30) {
      try server.evaluate("length(rabbit_connection_tracking:list(<<\"\(vhost)\">>))") == "0"
    }
    return try outcome()
  }

  private func at(_ time: Double, _ action: @escaping () throws -> Void) {
    steps.insert((time, action), at: steps.firstIndex { $0.time > time } ?? steps.count)
  }

  private func wait(_ seconds: Double) throws {
    let end = DispatchTime.now() + seconds
    while DispatchTime.now() < end {
      try restartServices()
      usleep(10_000)
    }
  }

  // MARK: Events

  private func happen(_ event: Story.Event) throws {
    switch event.action {
    case .queue(let name, let type):
      try Peer.declare(name, #"{"x-queue-type": "\#(type)"}"#, at: broker)
    case .run(let name, _, _, _): try start(name, event.action)
    case .tasks(let tasks, let queue): try publish(lines(of: tasks), to: queue, at: broker)
    case .signal(let number, let name): running(name)?.signal(number)
    case .kill(let name, withinCalls: 0): running(name)?.signal(SIGKILL)
    case .cutConnections(let name, noticedAfter: .zero): proxies[name]?.cut()
    case .cutConnections(let name, let time):
      guard let proxy = proxies[name] else { return }
      let connections = 1...max(1, proxy.connections)
      proxy.halfOpen()
      at(event.time.seconds + time.seconds) { for number in connections { proxy.cut(only: number) } }
    case .alarm(let time):
      try server.raise(.memory)
      at(event.time.seconds + time.seconds) { [server] in try server.clear(.memory) }
    case .deleteQueue(let queue): try Peer.delete(queue, at: broker)
    case .borrow(let count, let queue, let time):
      try Peer.borrow(count, from: queue, for: time.seconds, at: broker)
    default: throw Program.Failed(message: "only the model can do this: \(event.description)")
    }
  }

  private func lines(of tasks: Story.Tasks) -> [String] {
    (tasks.first...tasks.last).map { "\($0) \(tasks.behaviour.description)" }
  }

  private func running(_ name: String) -> RunningProgram? {
    runs.last { $0.name == name && $0.program.isRunning }?.program
  }

  private func start(_ name: String, _ action: Story.Action) throws {
    guard case .run(_, _, var arguments, let input) = action, let proxy = proxies[name] else { return }
    if let end = arguments.firstIndex(of: "--"), arguments.first == "work" {
      arguments.replaceSubrange((end + 1)..., with: [command.path, directory.path])
    }
    let queue = arguments.firstIndex(of: "-q").map { arguments[$0 + 1] }
    let text = input.map { lines(of: $0).map { "\($0)\n" }.joined() }
    let program = try Program.workq(arguments).at(broker.with(url: proxy.url(of: broker))).start(
      input: text.map { Array($0.utf8) })
    runs.append((name, action, program))
    // With several queues it does not consume, but ask.
    guard let queue, arguments.first == "work", !arguments.contains("--also") else { return }
    let workers = runs.count { run in
      if case .run(_, _, let others, _) = run.action {
        others.contains(queue) && run.program.isRunning
      } else {
        false
      }
    }
    readiness.append { [unowned self] in try consumers(of: queue) >= workers || !program.isRunning }
  }

  /// The number of a queue's consumers.
  private func consumers(of queue: String) throws -> Int {
    let name = "rabbit_misc:r(<<\"\(vhost)\">>, queue, <<\"\(queue)\">>)"
    let all = "rabbit_amqqueue:consumers_all(<<\"\(vhost)\">>)"
    return try Int(
      server.evaluate("length([C || C <- \(all), proplists:get_value(queue_name, C) =:= \(name)])")) ?? 0
  }

  /// Starts services again a second after they were killed, as systemd does.
  ///
  /// - Returns: whether any program runs.
  @discardableResult
  private func restartServices() throws -> Bool {
    for (name, action, program) in runs where !program.isRunning {
      guard case .run(_, isService: true, _, _) = action, running(name) == nil,
        runs.last(where: { $0.name == name })?.program === program,
        try program.end().status == 128 + SIGKILL
      else { continue }
      usleep(1_000_000)
      try start(name, action)
    }
    return runs.contains { $0.program.isRunning }
  }

  // MARK: The end

  private func outcome() throws -> Outcome {
    var outcome = Outcome()
    outcome.programs = try runs.map { run in
      let result = try run.program.end()
      return (run.name, result.status, result.error)
    }
    // "12.3" is the third run of task 12.
    let names = try FileManager.default.contentsOfDirectory(atPath: directory.path)
    for run in names.sorted(by: { ($0.count, $0) < ($1.count, $1) }) {
      let end = try? String(contentsOf: directory.appending(path: "\(run)/end"), encoding: .utf8)
      outcome.runs[Int(run.prefix { $0 != "." }) ?? -1, default: []].append(end ?? "interrupted")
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

  /// Does what the bodies of its tasks say, as `Commands` does in the model; its argument is the directory for the ends.
  private static let command = """
    #!/bin/sh
    cd "$1" || exit 78
    worker=$PPID runs=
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
    [ "$parent" = "$worker" ] || exit # nobody hears of it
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
  /// Whether it needs a broker of its own.
  var hasAlarm: Bool { events.contains { if case .alarm = $0.action { true } else { false } } }
}
