import CSimulation
import Glibc

/// Random numbers from a seed.
struct SeededRandom: RandomNumberGenerator {
  private var state: UInt64

  init(_ seed: UInt64) { state = seed }

  /// The chances of one thing: they stay the same when others are added or left out.
  init(_ seed: UInt64, _ purpose: UInt64, _ number: Int) {
    state = seed &* 0x9e37_79b9_7f4a_7c15 ^ purpose << 32 ^ UInt64(truncatingIfNeeded: number)
    _ = next()
  }

  mutating func next() -> UInt64 {
    state &+= 0x9e37_79b9_7f4a_7c15
    var z = state
    z = (z ^ z >> 30) &* 0xbf58_476d_1ce4_e5b9
    z = (z ^ z >> 27) &* 0x94d0_49bb_1331_11eb
    return z ^ z >> 31
  }

  mutating func nextInt(below count: Int) -> Int { Int(next() % UInt64(count)) }
  mutating func nextFraction() -> Double { Double(next() >> 11) / Double(1 << 53) }
  mutating func roll(_ probability: Double) -> Bool { probability > 0 && nextFraction() < probability }
  mutating func pick<Value>(_ values: [Value]) -> Value { values[nextInt(below: values.count)] }
  /// A time in a range; each order of magnitude is as likely as another.
  mutating func nextTime(in range: ClosedRange<Time>) -> Time {
    guard range.lowerBound < range.upperBound else { return range.lowerBound }
    let (low, high) = (
      log(Double(max(1, range.lowerBound.nanoseconds))), log(Double(range.upperBound.nanoseconds))
    )
    return Time(nanoseconds: Int64(exp(low + nextFraction() * (high - low))))
  }
}

/// A moment since the beginning of a story, or a length of time.
struct Time: Comparable, Hashable {
  var nanoseconds: Int64

  static let never = Time(nanoseconds: .max)
  static let zero = Time(nanoseconds: 0)
  static func seconds(_ seconds: Double) -> Time { Time(nanoseconds: Int64((seconds * 1e9).rounded())) }

  static func < (one: Time, other: Time) -> Bool { one.nanoseconds < other.nanoseconds }
  static func + (one: Time, other: Time) -> Time { Time(nanoseconds: one.nanoseconds &+ other.nanoseconds) }
  static func - (one: Time, other: Time) -> Time { Time(nanoseconds: one.nanoseconds &- other.nanoseconds) }
  var seconds: Double { Double(nanoseconds) / 1e9 }
}

/// Virtual time, what happens when, and the programs that wait for it.
///
/// Nothing here waits: when no program can go on, the clock is set to the next event.
final class World {
  private struct Event {
    let time: Time
    let order: Int
    let action: () -> Void
  }

  /// The moment 0 of a story: the clock of a machine is never 0.
  private static let machineTimeAtStart: Int64 = 1000 * 1_000_000_000
  /// More turns of a program within a second are a busy loop.
  private static let maxTurnsPerSecond = 20_000

  let machine: OpaquePointer
  private var events: [Event] = []
  private var order = 0
  private(set) var programs: [Program] = []
  /// Called after each turn of a program: the others see what it has done.
  var afterTurn: (Program) -> Void = { _ in }
  /// Number of times that a program has waited.
  private(set) var waits = 0
  /// What is reported while the story is told.
  var printLine: ((String) -> Void)?
  private(set) var violations: [String] = []

  init(_ machine: OpaquePointer) {
    self.machine = machine
    machine_reset(machine)
    machine_set_now(machine, Self.machineTimeAtStart)
  }

  var now: Time { Time(nanoseconds: machine_now(machine) - Self.machineTimeAtStart) }

  func log(_ text: @autoclosure () -> String) {
    guard let printLine else { return }
    let time = String(Int64(now.seconds * 1e6) % 1_000_000 + 1_000_000).dropFirst()
    printLine("\(Int64(now.seconds)).\(time)  \(text())")
  }

  /// Notes that something is wrong.
  func reportViolation(_ text: String) {
    log("WRONG: \(text)")
    violations.append(text)
  }

  // MARK: Events

  func schedule(at time: Time, _ action: @escaping () -> Void) {
    order += 1
    events.append(Event(time: time, order: order, action: action))
    var index = events.count - 1
    while index > 0, isBefore(index, (index - 1) / 2) {
      events.swapAt(index, (index - 1) / 2)
      index = (index - 1) / 2
    }
  }

  func schedule(after time: Time, _ action: @escaping () -> Void) { schedule(at: now + time, action) }

  private func isBefore(_ one: Int, _ other: Int) -> Bool {
    (events[one].time, events[one].order) < (events[other].time, events[other].order)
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

  /// Lets everything happen until `isOver`, or until `end`.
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
    waits += 1
    let others = programs.reduce(events.first?.time ?? .never) { $1 === program ? $0 : min($0, $1.deadline) }
    machine_set_next(machine, others == .never ? .max : others.nanoseconds + Self.machineTimeAtStart)
    if now - program.turnCountStart > .seconds(1) {
      (program.turnCountStart, program.recentTurnCount) = (now, 0)
    }
    program.recentTurnCount += 1
    let goesOn = program.runTurn()
    afterTurn(program)
    if !goesOn {
      program.handleExit()
    } else if program.recentTurnCount > Self.maxTurnsPerSecond {
      reportViolation(
        "\(program.name) is busy: it has waited \(program.recentTurnCount) times within a second")
      program.kill()
    }
  }

  /// Converts a deadline of the machine's clock.
  static func time(ofMachine nanoseconds: Int64) -> Time {
    nanoseconds == .max ? .never : Time(nanoseconds: nanoseconds - machineTimeAtStart)
  }
}
