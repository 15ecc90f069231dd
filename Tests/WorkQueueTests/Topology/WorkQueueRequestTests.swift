import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct WorkQueueRequestTests {
  private static let version = BrokerVersion(major: 3, minor: 13)
  private static let quorum: FieldTable = ["x-queue-type": .text("quorum")]
  private static let limit: FieldValue = .int64(1_000_000_000)
  private static let rejects: FieldValue = .text("reject-publish")
  private static let defaultQueue = Queue(
    name: "q", arguments: ["x-queue-type": .text("quorum"), "x-delivery-limit": limit, "x-overflow": rejects])

  private func request(_ arguments: FieldTable = [:], preferredType: QueueType? = nil) -> WorkQueueRequest {
    WorkQueueRequest(Queue(name: "q", arguments: arguments), preferredType: preferredType)
  }

  /// The requested arguments, and the delivery limit and overflow that the queue gets with them.
  private static let safeguards: [(FieldTable, FieldValue?, FieldValue?)] = [
    ([:], limit, rejects),
    (["x-message-ttl": .int64(5)], limit, rejects),
    (["x-dead-letter-exchange": .text("")], limit, rejects),
    (["x-delivery-limit": .int64(15)], .int64(15), rejects),
    (["x-overflow": .text("drop-head")], limit, .text("drop-head")),
    (["x-max-length": .int64(5)], limit, nil),
    (["x-max-length-bytes": .int64(5)], limit, nil),
    (["x-max-length": .int64(5), "x-dead-letter-exchange": .text("")], nil, nil),
    (
      ["x-max-length-bytes": .int64(5), "x-dead-letter-exchange": .text(""), "x-overflow": rejects], nil,
      rejects
    ),
  ]

  @Test(arguments: safeguards)
  func `the default queue has each safeguard that the request neither replaces nor leaves out`(
    arguments: FieldTable, deliveryLimit: FieldValue?, overflow: FieldValue?
  ) {
    let declared = request(arguments).newDeclaration(on: Self.version).arguments
    #expect(declared.queueType == .quorum)
    #expect(declared["x-delivery-limit"] == deliveryLimit)
    #expect(declared["x-overflow"] == overflow)
    for entry in arguments.entries { #expect(declared[entry.name] == entry.value) }
  }

  @Test(arguments: [BrokerVersion(major: 3, minor: 12), nil])
  func `an older RabbitMQ and another broker get the queue as it was requested`(version: BrokerVersion?) {
    #expect(request().newDeclaration(on: version) == Queue(name: "q"))
    #expect(request().acceptedDeclarations(on: version) == [Queue(name: "q")])
  }

  @Test(arguments: [QueueType.classic, .quorum])
  func `a stated type gets no safeguards, and the option wins over the variable`(type: QueueType) {
    let queue = Queue(name: "q", type: type)
    #expect(request(preferredType: type).newDeclaration(on: Self.version) == queue)
    #expect(request(queue.arguments, preferredType: .stream).newDeclaration(on: Self.version) == queue)
  }

  @Test func `a failed queue of the type quorum refuses tasks when it is full, unless it has its own limit`()
  {
    func overflow(_ arguments: FieldTable, preferredType: QueueType? = nil) -> FieldValue? {
      WorkQueueRequest(Queue(name: "q.failed", arguments: arguments), preferredType: preferredType)
        .newDeclaration(on: Self.version).arguments["x-overflow"]
    }
    #expect(overflow(Self.quorum) == Self.rejects)
    #expect(overflow([:], preferredType: .quorum) == Self.rejects)
    #expect(overflow([:], preferredType: .classic) == nil)
    #expect(overflow(["x-queue-type": .text("quorum"), "x-max-length": .int64(5)]) == nil)
  }

  @Test(arguments: [version, BrokerVersion(major: 4, minor: 0)])
  func `a failed queue of the type quorum is the one that a worker would create`(version: BrokerVersion) {
    for type in [QueueType.quorum, nil] {
      let request = WorkQueueRequest(Queue(name: "q.failed", type: type), preferredType: nil)
      #expect(
        request.newDeclaration(on: version) == QueueSetup.failedQueueDeclaration("q.failed", version: version)
      )
    }
  }

  @Test(arguments: [nil, QueueType.quorum])
  func `a property that rules out the default queue also overrides the variable`(type: QueueType?) {
    let requests = [
      request(["x-max-priority": .int64(5)], preferredType: type),
      request(["x-expires": .int64(5)], preferredType: type),
      WorkQueueRequest(Queue(name: "q"), preferredType: type, hasRawArguments: true),
    ]
    for request in requests { #expect(request.acceptedDeclarations(on: Self.version) == [request.queue]) }
  }

  @Test func `the default queue is accepted unless the request states another type than quorum`() {
    let classic = Queue(name: "q", type: .classic)
    #expect(request().acceptedDeclarations(on: Self.version) == [Self.defaultQueue, Queue(name: "q")])
    for version in [Self.version, BrokerVersion(major: 3, minor: 10)] {
      let accepted = request(Self.quorum).acceptedDeclarations(on: version)
      // On RabbitMQ 3, this request may also mean a failed queue.
      let failedQueue = QueueSetup.failedQueueDeclaration("q", version: version)
      #expect(accepted == [Queue(name: "q", type: .quorum), Self.defaultQueue, failedQueue])
    }
    #expect(request(classic.arguments).acceptedDeclarations(on: Self.version) == [classic])
  }

  @Test(
    arguments: [
      (.preconditionFailed, true), (.unsupported, true), (.timedOut, false), (.unavailable, false),
      (.accessRefused, false),
    ] as [(AMQPError.Kind, Bool)])
  func `only a refusal of workq's own choice allows a fallback`(kind: AMQPError.Kind, isRefusal: Bool) {
    let error = AMQPError(kind, operation: "declare", detail: "")
    #expect(request().mayFallBack(from: Self.defaultQueue, after: error) == isRefusal)
    #expect(!request(preferredType: .quorum).mayFallBack(from: Queue(name: "q", type: .quorum), after: error))
  }
}
