import CSimulation

/// The virtual clock, the scheduled events and the running programs of one story.
///
/// The world never waits in real time. When no program is runnable, the clock jumps to the next event or deadline.
final class World {
  private struct Event {
    let time: Time
    /// The order of scheduling, in which events with the same time happen.
    let sequenceNumber: Int
    let action: () -> Void
  }

  /// The machine's clock at the start of a story, in nanoseconds; a real monotonic clock is never 0 either.
  private static let machineTimeAtStart: Int64 = 1000 * 1_000_000_000
  /// A program that takes more turns within a second is reported as a busy loop.
  private static let maxTurnsPerSecond = 20_000

  /// The shared memory of `CSimulation`.
  let machine: OpaquePointer
  /// A binary heap with the earliest event first.
  private var events: [Event] = []
  private var scheduledCount = 0
  private(set) var programs: [Program] = []
  /// Called after each turn of a program, so that the models can react to what the program did.
  var afterTurn: (Program) -> Void = { _ in }
  /// Receives the lines of the trace; nil if the story is not traced.
  var printLine: ((String) -> Void)?
  /// The descriptions of the rules that have been broken so far.
  private(set) var violations: [String] = []

  init(_ machine: OpaquePointer) {
    self.machine = machine
    machine_reset(machine)
    machine_set_now(machine, Self.machineTimeAtStart)
  }

  var now: Time { Time(nanoseconds: machine_now(machine) - Self.machineTimeAtStart) }

  /// Adds a line with the current time to the trace.
  func log(_ text: @autoclosure () -> String) {
    guard let printLine else { return }
    let microseconds = String(Int64(now.seconds * 1e6) % 1_000_000 + 1_000_000).dropFirst()
    printLine("\(Int64(now.seconds)).\(microseconds)  \(text())")
  }

  /// Records a broken rule, which makes the story fail.
  func reportViolation(_ text: String) {
    log("WRONG: \(text)")
    violations.append(text)
  }

  // MARK: Events

  func schedule(at time: Time, _ action: @escaping () -> Void) {
    scheduledCount += 1
    events.append(Event(time: time, sequenceNumber: scheduledCount, action: action))
    var index = events.count - 1
    while index > 0, isBefore(index, (index - 1) / 2) {
      events.swapAt(index, (index - 1) / 2)
      index = (index - 1) / 2
    }
  }

  func schedule(after delay: Time, _ action: @escaping () -> Void) { schedule(at: now + delay, action) }

  private func isBefore(_ index: Int, _ other: Int) -> Bool {
    (events[index].time, events[index].sequenceNumber) < (events[other].time, events[other].sequenceNumber)
  }

  private func popFirst() -> Event {
    events.swapAt(0, events.count - 1)
    let first = events.removeLast()
    var index = 0
    while true {
      var least = index
      for child in [2 * index + 1, 2 * index + 2] where child < events.count && isBefore(child, least) {
        least = child
      }
      if least == index { return first }
      events.swapAt(index, least)
      index = least
    }
  }

  // MARK: Programs

  func add(_ program: Program) { programs.append(program) }

  /// Runs programs and events until `isOver` returns true or the clock reaches `end`.
  func run(until end: Time, isOver: () -> Bool = { false }) {
    while true {
      programs.removeAll(where: \.hasEnded)
      if isOver() { return }
      if let program = programs.first(where: \.isRunnable) {
        giveTurn(to: program)
        continue
      }
      let next = min(events.first?.time ?? .never, programs.reduce(.never) { min($0, $1.deadline) })
      guard next <= end else {
        if end != .never { setClock(max(now, end)) }
        return
      }
      setClock(max(now, next))
      if let first = events.first, first.time <= now { popFirst().action() }
    }
  }

  private func setClock(_ time: Time) { machine_set_now(machine, time.nanoseconds + Self.machineTimeAtStart) }

  private func giveTurn(to program: Program) {
    // The program may advance the clock by itself, up to the next event or the next deadline of another program.
    var next = events.first?.time ?? .never
    for other in programs where other !== program { next = min(next, other.deadline) }
    machine_set_next(machine, next == .never ? .max : next.nanoseconds + Self.machineTimeAtStart)
    if now - program.turnCountStart > .seconds(1) {
      program.turnCountStart = now
      program.recentTurnCount = 0
    }
    program.recentTurnCount += 1
    let result = program.runTurn()
    afterTurn(program)
    if result == .ended {
      program.handleExit()
    } else if program.recentTurnCount > Self.maxTurnsPerSecond {
      reportViolation(
        "\(program.name) is busy: it has waited \(program.recentTurnCount) times within a second")
      program.kill()
    }
  }

  /// Converts a deadline on the machine's clock to the time of the story.
  static func time(ofMachine nanoseconds: Int64) -> Time {
    nanoseconds == .max ? .never : Time(nanoseconds: nanoseconds - machineTimeAtStart)
  }

  // MARK: Streams

  /// Removes and returns all bytes that a stream of the machine holds.
  func readAvailableBytes(from stream: Int32) -> [UInt8] {
    let size = stream_size(machine, stream)
    guard size > 0 else { return [] }
    return [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
      count = stream_read(machine, stream, buffer.baseAddress, size)
    }
  }
}
