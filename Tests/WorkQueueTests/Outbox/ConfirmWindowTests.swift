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

  private func publishTask(_ envelope: Envelope, _ number: Int) -> PublishTask {
    PublishTask(number: number, envelope: envelope)
  }

  private func returned(_ envelope: Envelope) -> Delivery {
    Delivery(
      tag: Delivery.Tag(session: 0, number: 0), isRedelivered: false, exchange: envelope.exchange,
      routingKey: envelope.routingKey, message: envelope.message)
  }

  /// A model of a broker that responds to every message, in any order that AMQP allows.
  private struct Model {
    enum Response: CaseIterable {
      case ack
      case nack
      case returned
    }

    let envelopes: [Envelope]
    let responses: [Response]

    func expectedError(_ index: Int) -> AMQPError.Kind? {
      switch responses[index] {
      case .ack: nil
      case .nack: .unavailable
      case .returned: .unroutable
      }
    }
  }

  @Test func `the window settles each message once with the response to an equal message`() {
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
        envelopes: envelopes, responses: envelopes.map { _ in .allCases.randomElement(using: &random)! })
      check(model, &random, "seed \(seed)")
    }
  }

  private func check(_ model: Model, _ random: inout SeededRandom, _ comment: Comment) {
    var window = ConfirmWindow<PublishTask>()
    var results: [Int: AMQPError.Kind?] = [:]
    var sentCount = 0
    var confirmed: Set<Int> = []
    // The returns of all messages before this index have been sent.
    var nextReturnIndex = 0
    func take(_ settled: [(publish: PublishTask, error: AMQPError?)]) {
      for (publish, error) in settled {
        let earlierResult = results.updateValue(error?.kind, forKey: publish.number)
        #expect(earlierResult == nil, comment)
      }
    }
    while confirmed.count < model.envelopes.count {
      if sentCount < model.envelopes.count, Bool.random(using: &random) {
        window.recordSend(of: publishTask(model.envelopes[sentCount], sentCount), tag: UInt64(sentCount + 1))
        sentCount += 1
        continue
      }
      let unconfirmed = (0..<sentCount).filter { !confirmed.contains($0) }
      guard let index = unconfirmed.randomElement(using: &random) else { continue }
      let response = model.responses[index]
      // The broker sends returns in order, each before its confirm.
      for other in nextReturnIndex..<max(nextReturnIndex, index + 1) where model.responses[other] == .returned
      {
        window.recordReturn(returned(model.envelopes[other]), reason: "NO_ROUTE")
      }
      nextReturnIndex = max(nextReturnIndex, index + 1)
      let isNack = response == .nack
      let before = unconfirmed.filter { $0 <= index }
      let multiple =
        before.allSatisfy { (model.responses[$0] == .nack) == isNack } && Bool.random(using: &random)
      confirmed.formUnion(multiple ? before : [index])
      take(window.takeAllConfirmed(tag: UInt64(index + 1), multiple: multiple, accepted: !isNack))
      #expect(window.count == sentCount - confirmed.count, comment)
    }
    #expect(window.publishes.isEmpty, comment)
    #expect(window.totalWeight == 0, comment)
    #expect(window.oldestAwaited == nil, comment)
    #expect(results.count == model.envelopes.count, comment)
    for kind in model.envelopes {
      let alike = model.envelopes.indices.filter { model.envelopes[$0] == kind }
      let expected = alike.map { String(describing: model.expectedError($0)) }.sorted()
      #expect(
        alike.map { results[$0].map { String(describing: $0) } ?? "none" }.sorted() == expected, comment)
    }
  }

  @Test func `the window matches a return by its message ID when its headers were changed`() throws {
    var window = ConfirmWindow<PublishTask>()
    for (number, id) in ["a", "b", "c"].enumerated() {
      window.recordSend(of: publishTask(envelope(id, "x"), number), tag: UInt64(number + 1))
    }
    var changed = envelope("b", "x")
    changed.message.properties.headers = ["added": .boolean(true)]
    window.recordReturn(returned(changed), reason: "NO_ROUTE")
    let settled = window.takeAllConfirmed(tag: 3, multiple: true, accepted: true)
    #expect(settled.map(\.error?.kind) == [nil, .unroutable, nil])
  }

  @Test func `an unknown or repeated confirm settles nothing`() {
    var window = ConfirmWindow<PublishTask>()
    window.recordSend(of: publishTask(envelope("a", "x"), 7), tag: 1)
    let settled = [(9, false), (1, false), (1, true)].map { tag, multiple in
      window.takeAllConfirmed(tag: tag, multiple: multiple, accepted: true).map(\.publish.number)
    }
    #expect(settled == [[], [7], []])
    window.recordReturn(returned(envelope("a", "x")), reason: "NO_ROUTE")
    #expect(window.publishes.isEmpty)
  }

  @Test func `the window returns all unsettled entries in order when they are removed`() {
    var window = ConfirmWindow<PublishTask>()
    for number in 0..<3000 {
      window.recordSend(of: publishTask(envelope("\(number)", ""), number), tag: UInt64(number + 1))
    }
    _ = window.takeAllConfirmed(tag: 2000, multiple: true, accepted: true)
    _ = window.takeAllConfirmed(tag: 2500, multiple: false, accepted: true)
    let remaining = window.removeAll().map(\.number)
    #expect(remaining == (2000..<3000).filter { $0 != 2499 })
    #expect(window.publishes.isEmpty)
    #expect(window.totalWeight == 0)
  }

  // MARK: Many in flight

  private static let many = 30_000

  @Test func `the return of a message that was given up says nothing of the next one that is equal`() {
    var window = ConfirmWindow<PublishTask>()
    let abandoned = publishTask(envelope("1", "x"), 0)
    window.recordSend(of: abandoned, tag: 1)
    #expect(window.removeAll(for: abandoned.destinationState).map(\.number) == [0])
    window.recordReturn(returned(envelope("1", "x")), reason: "NO_ROUTE")
    #expect(window.takeAllConfirmed(tag: 1, multiple: false, accepted: true).isEmpty)
    window.recordSend(of: publishTask(envelope("1", "x"), 1), tag: 2)
    #expect(window.takeAllConfirmed(tag: 2, multiple: false, accepted: true).map(\.error) == [nil])
  }

  /// With this many messages in flight, a linear scan for each confirm would take minutes.
  @Test func `the window settles each of 30,000 messages once in any order`() {
    var window = ConfirmWindow<PublishTask>()
    var random = SeededRandom(seed: 7)
    for number in 0..<Self.many {
      window.recordSend(of: publishTask(envelope("\(number)", "x"), number), tag: UInt64(number + 1))
    }
    let isReturned = { (number: Int) in number % 3 == 0 }
    for number in 0..<Self.many where isReturned(number) {
      window.recordReturn(returned(envelope("\(number)", "x")), reason: "NO_ROUTE")
    }
    var wrongCount = 0
    var settledCount = 0
    for tag in (1...UInt64(Self.many)).shuffled(using: &random) {
      let number = Int(tag) - 1
      let kind: AMQPError.Kind? = isReturned(number) ? .unroutable : nil
      let results = window.takeAllConfirmed(tag: tag, multiple: false, accepted: true)
      settledCount += results.count
      wrongCount += results.count { $0.publish.number != number || $0.error?.kind != kind }
    }
    #expect(settledCount == Self.many)
    #expect(wrongCount == 0)
    #expect(window.publishes.isEmpty)
    #expect(window.totalWeight == 0)
  }

  @Test func `a multiple confirm settles all messages up to its tag when 30,000 are in flight`() {
    var window = ConfirmWindow<PublishTask>()
    for number in 0..<Self.many {
      window.recordSend(of: publishTask(envelope("\(number)", "x"), number), tag: UInt64(number + 1))
    }
    var settled: [Int] = []
    for tag in stride(from: UInt64(2), through: UInt64(Self.many), by: 2) {
      settled += window.takeAllConfirmed(tag: tag, multiple: true, accepted: true).map(\.publish.number)
    }
    #expect(settled == Array(0..<Self.many))
    #expect(window.publishes.isEmpty)
  }

  @Test func `the window releases confirmed entries while the first confirm is outstanding`() {
    var window = ConfirmWindow<PublishTask>()
    weak var confirmed: PublishTask?
    window.recordSend(of: publishTask(envelope("0", "x"), 0), tag: 1)
    for number in 1..<5000 {
      let tag = UInt64(number + 1)
      window.recordSend(of: publishTask(envelope("\(number)", "x"), number), tag: tag)
      let settled = window.takeAllConfirmed(tag: tag, multiple: false, accepted: true)
      if number == 1 { confirmed = settled.first?.publish }
    }
    #expect(confirmed == nil)
    #expect(window.count == 1)
    #expect(window.publishes.entries.count <= 2048)
    #expect(window.removeAll().map(\.number) == [0])
  }

  /// If the confirm of a cancelled message could time out, one failed call would make the later calls fail, too.
  @Test func `no reply is awaited to a message that was given up`() {
    var window = ConfirmWindow<PublishTask>()
    let publishes = (0..<3).map { publishTask(envelope("\($0)", "x"), $0) }
    for (index, publish) in publishes.enumerated() { window.recordSend(of: publish, tag: UInt64(index + 1)) }
    publishes[0].isCancelled = true
    #expect(window.oldestAwaited === publishes[1])
    for publish in publishes { publish.isCancelled = true }
    #expect(window.oldestAwaited == nil)
  }
}

extension ConfirmWindow {
  /// Removes and returns all messages that a confirm covers.
  fileprivate mutating func takeAllConfirmed(
    tag: UInt64, multiple: Bool, accepted: Bool
  ) -> [(publish: Item, error: AMQPError?)] {
    var all: [(publish: Item, error: AMQPError?)] = []
    while let next = takeConfirmed(tag: tag, multiple: multiple, accepted: accepted) { all.append(next) }
    return all
  }
}
