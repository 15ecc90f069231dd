import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct TaskTableTests {
  private let queue = TaskQueue("q")
  private let held = TaskTable(timer: LoopTimer())

  /// Takes the buffered methods, of which the nacks and rejects must come first.
  private func takePendingAcks() -> (rejections: [Delivery.Settlement], acks: [Delivery.Settlement]) {
    let all = queue.pendingAcks.takeAll(
      oldestUnsettledTag: held.oldestUnacked(of: queue)?.delivery.tag.number)
    let rejections = all.prefix { $0.disposition != .ack }
    let acks = all[rejections.endIndex...]
    #expect(acks.allSatisfy { $0.disposition == .ack })
    return (Array(rejections), Array(acks))
  }

  private func makeTask(_ number: Int = 1, session: Int = 1, bytes: Int = 0) -> HeldTask {
    let message = Message(body: [UInt8](repeating: 0, count: bytes))
    return HeldTask(Delivery(message, number: number, session: session), from: queue, at: .now)
  }

  private func add(_ count: Int) -> [HeldTask] {
    (1...count).map { number in
      let task = makeTask(number)
      held.add(task)
      return task
    }
  }

  // MARK: States

  @Test func `there is room until 64 MiB of tasks wait, and again when some do not`() {
    let tasks = (1...3).map { makeTask($0, bytes: 24 << 20) }
    for task in tasks { held.add(task) }
    #expect(!held.isBelowByteLimit)
    held.move(tasks[1], to: .publishing)
    #expect(held.isBelowByteLimit)
    held.move(tasks[1], to: .prefetched)
    #expect(!held.isBelowByteLimit)
    held.settle(tasks[0], as: .nackRequeue)
    #expect(held.isBelowByteLimit)
  }

  @Test func `tasks start in the order of delivery, and one that waits again after all others`() {
    let tasks = add(4)
    held.move(tasks[0], to: .publishing)
    held.settle(tasks[2], as: .nackRequeue)
    held.move(tasks[0], to: .prefetched)
    var order: [Int] = []
    while let next = held.nextToStart() {
      order.append(tasks.firstIndex { $0 === next } ?? -1)
      held.move(next, to: .running)
    }
    #expect(order == [1, 3, 0])
  }

  @Test func `the number of empty tasks is limited`() {
    while held.isBelowByteLimit, held.prefetchedCount < 1_000_000 { held.add(makeTask()) }
    #expect(held.prefetchedCount < 200_000)
  }

  @Test func `every state can be reached from a delivery, and leads to a settled task`() {
    func reachable(from start: TaskState) -> Set<TaskState> {
      var states: Set<TaskState> = [start]
      for _ in TaskState.allCases {
        states.formUnion(
          TaskState.allCases.filter { next in states.contains { $0.allowsTransition(to: next) } })
      }
      return states
    }
    #expect(reachable(from: .new) == Set(TaskState.allCases))
    #expect(TaskState.allCases.allSatisfy { reachable(from: $0).contains(.settled) })
    #expect(reachable(from: .settled) == [.settled])
  }

  // MARK: Acks and nacks

  private func acks() -> [String] {
    takePendingAcks().acks.map { "\($0.tag.number)\($0.multiple ? " and all before" : "")" }.sorted()
  }

  @Test func `finished tasks are acknowledged together, except those after an unfinished one`() {
    let tasks = add(6)
    for index in [0, 1, 3, 4] { held.settle(tasks[index], as: .ack) }
    #expect(acks() == ["2 and all before", "4", "5"])
    held.settle(tasks[2], as: .ack)
    #expect(acks() == ["3"])
    #expect(acks() == [])
  }

  @Test func `a requeued task does not prevent an acknowledgement of several`() {
    let tasks = add(3)
    held.settle(tasks[1], as: .rejectRequeue)
    held.settle(tasks[0], as: .ack)
    held.settle(tasks[2], as: .ack)
    let (rejections, acks) = takePendingAcks()
    #expect(rejections.map(\.tag.number) == [2])
    #expect(acks.map(\.tag) == [tasks[2].delivery.tag])
    #expect(acks.map(\.multiple) == [true])
  }

  /// A broker that delivers, ends sessions, and knows which deliveries are unacknowledged; and a worker at random.
  @Test(arguments: 0..<UInt64(Fuzz.count(20)))
  func `every task is in one state, and is settled at the broker once`(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    var session = 1
    var delivered = 0
    var states = [(task: HeldTask, state: TaskState)]()
    var ends = [Delivery.Tag: Delivery.Disposition]()
    /// What the broker would redeliver, if this session ended.
    var unsettled: Set<Delivery.Tag> = []
    for step in 1...400 {
      let index = states.indices.randomElement(using: &random)
      let state = index.map { states[$0].state } ?? .settled
      switch Int.random(in: 0..<14, using: &random) {
      case 0..<5:
        delivered += 1
        let task = makeTask(delivered, session: session)
        held.add(task)
        states.append((task, .prefetched))
        unsettled.insert(task.delivery.tag)
      case 5..<7:
        if let next = held.nextToStart() {
          #expect(states.first { $0.task === next }?.state == .prefetched)
          held.move(next, to: .running)
          for index in states.indices where states[index].task === next { states[index].state = .running }
        }
      case 7..<9:
        let next = [TaskState.prefetched, .running, .publishing, .unpublishable].randomElement(
          using: &random)!
        if let index, state != .settled, states[index].task.ackState == .unacked,
          state.allowsTransition(to: next)
        {
          held.move(states[index].task, to: next)
          states[index].state = next
        }
      case 9..<12:
        if let index, state != .settled {
          let end = [Delivery.Disposition.ack, .nackRequeue, .rejectRequeue, .reject].randomElement(
            using: &random)!
          held.settle(states[index].task, as: end)
          states[index].state = .settled
          if states[index].task.delivery.tag.session == session {
            ends[states[index].task.delivery.tag] = end
          }
        }
      case 12 where Int.random(in: 0..<8, using: &random) == 0:
        held.orphanTasks(of: queue)
        session = session + 1
        delivered = 0
        unsettled = []
        for index in states.indices where states[index].state != .running { states[index].state = .settled }
      default:
        let (rejections, acks) = takePendingAcks()
        for rejection in rejections {
          #expect(ends[rejection.tag] == rejection.disposition)
          #expect(unsettled.remove(rejection.tag) != nil)
        }
        for ack in acks {
          let covered = unsettled.filter { ack.multiple ? $0.number <= ack.tag.number : $0 == ack.tag }
          #expect(covered.contains(ack.tag), "an acknowledgement of nothing is an error of the protocol")
          #expect(covered.allSatisfy { ends[$0] == .ack })
          unsettled.subtract(covered)
        }
        let open = states.filter { $0.state != .settled && $0.task.delivery.tag.session == session }
        #expect(unsettled == Set(open.map(\.task.delivery.tag)), "a task was not settled")
      }
      guard step % 10 == 0 else { continue }
      var counts: [TaskState: Int] = [:]
      for state in states { counts[state.state, default: 0] += 1 }
      let rest = held.all { _ in true }.count
      #expect(
        [held.prefetchedCount, held.runningCount, held.publishingCount, held.unpublishableCount, rest]
          == [TaskState.prefetched, .running, .publishing, .unpublishable].map { counts[$0] ?? 0 }
          + [states.count - (counts[.settled] ?? 0)])
      #expect(held.isIdle == (rest == held.unpublishableCount))
    }
  }

  /// With this many tasks, a search for each that ends would take minutes.
  @Test func `each of 30,000 tasks is acknowledged once when they end in any order`() {
    let count = 30_000
    var random = SeededRandom(seed: 7)
    let tasks = add(count)
    var isAcknowledged = [Bool](repeating: false, count: count + 1)
    var isEnded = isAcknowledged
    var reached = 0
    var wrong = 0
    for (index, number) in (1...count).shuffled(using: &random).enumerated() {
      held.settle(tasks[number - 1], as: .ack)
      isEnded[number] = true
      guard index % 100 == 99 else { continue }
      for ack in takePendingAcks().acks {
        let last = Int(ack.tag.number)
        if isAcknowledged[last] || !isEnded[last] { wrong += 1 }
        isAcknowledged[last] = true
        while ack.multiple, reached < last {
          reached += 1
          if !isEnded[reached] { wrong += 1 }
          isAcknowledged[reached] = true
        }
      }
    }
    #expect(wrong == 0)
    #expect(isAcknowledged.dropFirst().allSatisfy { $0 })
    #expect(held.isIdle)
  }

  @Test func `a task is among the settling tasks exactly while its plan waits`() {
    let tasks = add(3)
    for index in [2, 0, 1] { held.move(tasks[index], to: .publishing) }
    #expect(held.settling(.publishing).map(\.sequenceNumber) == [3, 1, 2])
    held.move(tasks[0], to: .reporting)
    held.move(tasks[2], to: .prefetched)
    held.move(tasks[2], to: .publishing)
    held.settle(tasks[1], as: .ack)
    #expect(held.settling(.publishing).map(\.sequenceNumber) == [3])
    #expect(held.settling(.reporting).map(\.sequenceNumber) == [1])
  }
}
