import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct ConfirmWindowTests {
  private func envelope(_ id: String?, _ body: String, key: String = "q") -> Envelope {
    var message = Message(body: Array(body.utf8))
    message.properties.messageID = id
    return Envelope(message, routingKey: key)
  }

  private func parcel(_ envelope: Envelope, _ number: Int) -> PublishTask {
    PublishTask(number: number, envelope: envelope)
  }

  private func returned(_ envelope: Envelope) -> Delivery {
    Delivery(
      tag: Delivery.Tag(session: 0, number: 0), isRedelivered: false, exchange: envelope.exchange,
      routingKey: envelope.routingKey, message: envelope.message)
  }

  /// A model of a broker that replies to every message, in any order that AMQP allows.
  private struct Model {
    enum Answer: CaseIterable {
      case ack
      case nack
      case back
    }

    let envelopes: [Envelope]
    let answers: [Answer]

    func reply(_ index: Int) -> AMQPError.Kind? {
      switch answers[index] {
      case .ack: nil
      case .nack: .unavailable
      case .back: .unroutable
      }
    }
  }

  @Test func `the window settles each parcel once with the reply to an equal message`() {
    for seed in Fuzz.cases(30) {
      var random = SeededRandom(seed: UInt64(seed))
      // Few distinct values, so that many messages have equal IDs, equal bodies, or both.
      let kinds = Int.random(in: 1...4, using: &random)
      let envelopes = (0..<Int.random(in: 1...60, using: &random)).map { _ in
        envelope(
          ["a", "b", nil][.random(in: 0..<min(kinds, 3), using: &random)],
          "\(Int.random(in: 0..<kinds, using: &random))",
          key: "q\(Int.random(in: 0..<kinds, using: &random))")
      }
      let model = Model(
        envelopes: envelopes, answers: envelopes.map { _ in .allCases.randomElement(using: &random)! })
      check(model, &random, "seed \(seed)")
    }
  }

  private func check(_ model: Model, _ random: inout SeededRandom, _ comment: Comment) {
    var window = ConfirmWindow<PublishTask>()
    var replies: [Int: AMQPError.Kind?] = [:]
    var (sent, answered, toldBack) = (0, Set<Int>(), 0)
    func take(_ settled: [(parcel: PublishTask, error: AMQPError?)]) {
      for (parcel, error) in settled {
        #expect(replies.updateValue(error?.kind, forKey: parcel.number) == nil, comment)
      }
    }
    while answered.count < model.envelopes.count {
      if sent < model.envelopes.count, Bool.random(using: &random) {
        window.recordSend(of: parcel(model.envelopes[sent], sent), tag: UInt64(sent + 1))
        sent += 1
        continue
      }
      let open = (0..<sent).filter { !answered.contains($0) }
      guard let index = open.randomElement(using: &random) else { continue }
      let answer = model.answers[index]
      // The broker sends returns in order, each before its confirm.
      for other in toldBack..<max(toldBack, index + 1) where model.answers[other] == .back {
        window.recordReturn(returned(model.envelopes[other]), reason: "NO_ROUTE")
      }
      toldBack = max(toldBack, index + 1)
      let isNack = answer == .nack
      let before = open.filter { $0 <= index }
      let multiple =
        before.allSatisfy { (model.answers[$0] == .nack) == isNack } && Bool.random(using: &random)
      answered.formUnion(multiple ? before : [index])
      take(window.settled(tag: UInt64(index + 1), multiple: multiple, accepted: !isNack))
      #expect(window.count == sent - answered.count, comment)
    }
    #expect(window.publishes.isEmpty, comment)
    #expect(window.totalWeight == 0, comment)
    #expect(window.oldestAwaited == nil, comment)
    #expect(replies.count == model.envelopes.count, comment)
    for kind in model.envelopes {
      let alike = model.envelopes.indices.filter { model.envelopes[$0] == kind }
      let expected = alike.map { String(describing: model.reply($0)) }.sorted()
      #expect(
        alike.map { replies[$0].map { String(describing: $0) } ?? "none" }.sorted() == expected, comment)
    }
  }

  @Test func `the window matches a return by its message ID when its headers were changed`() throws {
    var window = ConfirmWindow<PublishTask>()
    for (ticket, id) in ["a", "b", "c"].enumerated() {
      window.recordSend(of: parcel(envelope(id, "x"), ticket), tag: UInt64(ticket + 1))
    }
    var changed = envelope("b", "x")
    changed.message.properties.headers = ["added": .boolean(true)]
    window.recordReturn(returned(changed), reason: "NO_ROUTE")
    let settled = window.settled(tag: 3, multiple: true, accepted: true)
    #expect(settled.map(\.error?.kind) == [nil, .unroutable, nil])
  }

  @Test func `an unknown or repeated confirm settles nothing`() {
    var window = ConfirmWindow<PublishTask>()
    window.recordSend(of: parcel(envelope("a", "x"), 7), tag: 1)
    let settled = [(9, false), (1, false), (1, true)].map { tag, multiple in
      window.settled(tag: tag, multiple: multiple, accepted: true).map(\.parcel.number)
    }
    #expect(settled == [[], [7], []])
    window.recordReturn(returned(envelope("a", "x")), reason: "NO_ROUTE")
    #expect(window.publishes.isEmpty)
  }

  @Test func `the window returns all unsettled entries in order when they are removed`() {
    var window = ConfirmWindow<PublishTask>()
    for ticket in 0..<3000 {
      window.recordSend(of: parcel(envelope("\(ticket)", ""), ticket), tag: UInt64(ticket + 1))
    }
    _ = window.settled(tag: 2000, multiple: true, accepted: true)
    _ = window.settled(tag: 2500, multiple: false, accepted: true)
    let left = window.removeAll().map(\.number)
    #expect(left == (2000..<3000).filter { $0 != 2499 })
    #expect(window.publishes.isEmpty)
    #expect(window.totalWeight == 0)
  }

  // MARK: Many in flight

  private static let many = 30_000

  @Test func `the return of a message that was given up says nothing of the next one that is equal`() {
    var window = ConfirmWindow<PublishTask>()
    let silent = parcel(envelope("1", "x"), 0)
    window.recordSend(of: silent, tag: 1)
    #expect(window.removeAll(for: silent.destinationState).map(\.number) == [0])
    window.recordReturn(returned(envelope("1", "x")), reason: "NO_ROUTE")
    #expect(window.settled(tag: 1, multiple: false, accepted: true).isEmpty)
    window.recordSend(of: parcel(envelope("1", "x"), 1), tag: 2)
    #expect(window.settled(tag: 2, multiple: false, accepted: true).map(\.error) == [nil])
  }

  /// With this many messages in flight, a linear scan for each confirm would take minutes.
  @Test func `the window settles each of 30,000 messages once in any order`() {
    var (window, random) = (ConfirmWindow<PublishTask>(), SeededRandom(seed: 7))
    for ticket in 0..<Self.many {
      window.recordSend(of: parcel(envelope("\(ticket)", "x"), ticket), tag: UInt64(ticket + 1))
    }
    let isReturned = { (ticket: Int) in ticket % 3 == 0 }
    for ticket in 0..<Self.many where isReturned(ticket) {
      window.recordReturn(returned(envelope("\(ticket)", "x")), reason: "NO_ROUTE")
    }
    var (wrong, settled) = (0, 0)
    for tag in (1...UInt64(Self.many)).shuffled(using: &random) {
      let ticket = Int(tag) - 1
      let kind: AMQPError.Kind? = isReturned(ticket) ? .unroutable : nil
      let answers = window.settled(tag: tag, multiple: false, accepted: true)
      settled += answers.count
      wrong += answers.count { $0.parcel.number != ticket || $0.error?.kind != kind }
    }
    #expect(settled == Self.many)
    #expect(wrong == 0)
    #expect(window.publishes.isEmpty)
    #expect(window.totalWeight == 0)
  }

  @Test func `a multiple confirm settles all messages up to its tag when 30,000 are in flight`() {
    var window = ConfirmWindow<PublishTask>()
    for ticket in 0..<Self.many {
      window.recordSend(of: parcel(envelope("\(ticket)", "x"), ticket), tag: UInt64(ticket + 1))
    }
    var settled: [Int] = []
    for tag in stride(from: UInt64(2), through: UInt64(Self.many), by: 2) {
      settled += window.settled(tag: tag, multiple: true, accepted: true).map(\.parcel.number)
    }
    #expect(settled == Array(0..<Self.many))
    #expect(window.publishes.isEmpty)
  }

  @Test func `the window releases confirmed entries while the first confirm is outstanding`() {
    var window = ConfirmWindow<PublishTask>()
    weak var confirmed: PublishTask?
    window.recordSend(of: parcel(envelope("0", "x"), 0), tag: 1)
    for ticket in 1..<5000 {
      let tag = UInt64(ticket + 1)
      window.recordSend(of: parcel(envelope("\(ticket)", "x"), ticket), tag: tag)
      let settled = window.settled(tag: tag, multiple: false, accepted: true)
      if ticket == 1 { confirmed = settled.first?.parcel }
    }
    #expect(confirmed == nil)
    #expect(window.count == 1)
    #expect(window.publishes.slots.count <= 2048)
    #expect(window.removeAll().map(\.number) == [0])
  }

  /// Its reply is not late: otherwise, one call that has failed ends those behind it.
  @Test func `no reply is awaited to a message that was given up`() {
    var window = ConfirmWindow<PublishTask>()
    let parcels = (0..<3).map { parcel(envelope("\($0)", "x"), $0) }
    for (index, parcel) in parcels.enumerated() { window.recordSend(of: parcel, tag: UInt64(index + 1)) }
    parcels[0].isCancelled = true
    #expect(window.oldestAwaited === parcels[1])
    for parcel in parcels { parcel.isCancelled = true }
    #expect(window.oldestAwaited == nil)
  }
}

extension ConfirmWindow {
  /// All that a confirm settles.
  fileprivate mutating func settled(
    tag: UInt64, multiple: Bool, accepted: Bool
  ) -> [(parcel: Item, error: AMQPError?)] {
    var all: [(parcel: Item, error: AMQPError?)] = []
    while let next = takeConfirmed(tag: tag, multiple: multiple, accepted: accepted) { all.append(next) }
    return all
  }
}
