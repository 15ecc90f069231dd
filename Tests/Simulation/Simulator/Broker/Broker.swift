import CSimulation
import Glibc

/// A model of RabbitMQ 3.10 to 4.3, limited to what `workq` can observe.
///
/// `ModelTests` compares the model with real brokers, by the stories in Tests/Simulation/Compared.
final class Broker {
  /// The major and minor version of RabbitMQ.
  struct Version: Comparable {
    let major: Int
    let minor: Int

    init(_ major: Int, _ minor: Int) {
      self.major = major
      self.minor = minor
    }

    static func < (lhs: Version, rhs: Version) -> Bool { (lhs.major, lhs.minor) < (rhs.major, rhs.minor) }
  }

  /// A binding; the model does not distinguish between exchanges, except for the default exchange.
  private struct Binding: Equatable {
    let key: String
    let queue: String
  }

  /// The name of the pseudo-queue of direct reply-to.
  static let directReplyTo = "amq.rabbitmq.reply-to"
  /// The start of the address that the broker gives a consumer of `directReplyTo`.
  static let replyAddressPrefix = "\(directReplyTo)."
  /// The stream in which workers list the queues that they create.
  static let listOfQueues: String = "workq.queues"
  private static let consumerTimeout = Time.seconds(1800)
  private static let consumerTimeoutCheckInterval = Time.seconds(60)

  let world: World
  let ledger: Ledger
  let conditions: Conditions
  let seed: UInt64
  let version: Version
  private(set) var queues: [String: BrokerQueue] = [:]
  private(set) var connections: [BrokerConnection] = []
  /// The times until which deleted quorum queues still seem to exist, by their names.
  private var deletionEndTimes: [String: Time] = [:]
  private var random: SeededRandom
  private var bindings: [Binding] = []
  private var connectionCount = 0
  /// The time until which the broker refuses connections.
  private var downUntil = Time.zero
  /// When the broker last started, or when it will start if it is down.
  private(set) var lastStart = Time.zero
  private(set) var hasAlarm = false
  /// The setting `max_message_size`, which limits the bytes of a published body; nil if the story has not lowered it.
  var maxMessageSize: Int?
  /// The `max-length` of the policies, by the name of the queue to which each applies.
  var lengthLimits: [String: Int] = [:]
  /// The `delivery-limit` of the policies, by the name of the queue to which each applies.
  var deliveryLimits: [String: Int] = [:]
  /// The longest time that a queue of `publish --wait` has needed to store a message.
  var maxCompletionStoreTime = Time.zero
  /// Called before a client's ack, nack or reject takes effect.
  var onSettle: ((UnackedDelivery, Disposition) -> Void)?
  /// Called with the oldest delivery of a channel before the consumer timeout closes that channel.
  var onConsumerTimeout: (UnackedDelivery) -> Void = { _ in }

  init(_ conditions: Conditions, seed: UInt64, world: World, ledger: Ledger) {
    self.conditions = conditions
    self.seed = seed
    self.world = world
    self.ledger = ledger
    random = SeededRandom(seed, for: .broker)
    let parts = conditions.version.split(separator: ".").compactMap { Int($0) }
    version = Version(parts[0], parts[1])
    scheduleConsumerTimeoutCheck()
  }

  var isRunning: Bool { world.now >= downUntil }
  /// Whether a packet can take longer than a client waits for it.
  var isSlow: Bool { conditions.spikeProbability > 0 && conditions.maxSpikeLatency > .seconds(1) }
  /// The queues in the order of their names, which unlike that of the dictionary is the same in each process.
  var queuesInOrder: [BrokerQueue] { queues.values.sorted { $0.name < $1.name } }
  var openConnections: [BrokerConnection] { connections.filter { $0.isOpenAtClient && $0.isOpenAtBroker } }

  // MARK: Connections

  /// Handles a program's call of `connect(2)`.
  func connect(_ program: Program, request: request) {
    connectionCount += 1
    let connection = BrokerConnection(number: connectionCount, of: program, request: request, broker: self)
    connections.append(connection)
    connection.completeConnect(errorNumber: isRunning ? 0 : ECONNREFUSED)
  }

  /// Reads what the programs have written to their sockets, and removes the connections that both sides have closed.
  func readAll() {
    for connection in connections { connection.read() }
    for connection in connections where connection.isFullyClosed { connection.releaseChannels() }
    connections.removeAll(where: \.isFullyClosed)
  }

  // MARK: Queues

  /// Handles `queue.declare`.
  func declare(_ reader: inout WireReader, on channel: BrokerChannel) {
    reader.skipReserved()
    let name = reader.shortString()
    let flags = reader.flags()
    let isPassive = flags[0]
    let isExclusive = flags[2]
    let isNoWait = flags[4]
    var arguments = reader.table()
    if name.hasPrefix(Self.replyAddressPrefix) {
      if self.channel(forReplies: name)?.receivesReplies == true {
        sendDeclareOk(for: name, readyCount: 0, consumerCount: 1, on: channel)
      } else {
        channel.close(.notFound(queue: name), cause: .declare)
      }
      return
    }
    if !isPassive, arguments["x-queue-type"] == nil {
      arguments["x-queue-type"] = conditions.defaultsToQuorum && !isExclusive ? "quorum" : "classic"
    }
    if let error = declareError(for: name, arguments: arguments, isPassive: isPassive, on: channel) {
      channel.close(error, cause: .declare)
      return
    }
    if queues[name] == nil, !isBeingDeleted(name) {
      create(name, arguments: arguments, owner: isExclusive ? channel.connection : nil)
    }
    if isPassive {
      channel.connection.program.lastCountTimes[name] = world.now
    } else {
      queues[name]?.recordUse()
    }
    guard !isNoWait else { return }
    let queue = queues[name]
    sendDeclareOk(
      for: name, readyCount: queue?.ready.count ?? 0, consumerCount: queue?.reportedConsumers.count ?? 0,
      on: channel)
  }

  /// Returns whether the reader of a `read` event has the exclusive queue with this name.
  func isLockOfSlowReader(_ name: String) -> Bool {
    queues.values.contains { $0.readingEndTime >= world.now && $0.isReadersLock(name) }
  }

  /// Returns the error with which `queue.declare` fails, or nil if it succeeds.
  private func declareError(
    for name: String, arguments: [String: String], isPassive: Bool, on channel: BrokerChannel
  ) -> BrokerError? {
    if let queue = queues[name] {
      if let error = queue.accessError(for: channel.connection) { return error }
      // RabbitMQ compares only the arguments that the queue's type supports.
      let arguments = queue.isStream ? arguments : arguments.filter { $0.key != "x-max-age" }
      guard !isPassive, queue.arguments != arguments else { return nil }
      return BrokerError(.preconditionFailed, inequivalenceText(of: queue, arguments: arguments))
    }
    if isLockOfSlowReader(name) { return .locked(queue: name) }
    guard !isBeingDeleted(name) else { return nil }
    guard !isPassive else { return .notFound(queue: name) }
    if arguments["x-max-age"] == "none" {
      return BrokerError(
        .preconditionFailed, "PRECONDITION_FAILED - invalid arg 'x-max-age' for queue '\(name)' in vhost '/'")
    }
    // These values are invalid. A client may send them to find out a property of an existing queue.
    guard arguments["x-expires"] == "0" || arguments["x-queue-type"] == "?" else { return nil }
    return BrokerError(
      .preconditionFailed, "PRECONDITION_FAILED - invalid arg for queue '\(name)' in vhost '/'")
  }

  private func sendDeclareOk(for name: String, readyCount: Int, consumerCount: Int, on channel: BrokerChannel)
  {
    channel.send(.declareOk) { writer in
      writer.shortString(name)
      writer.number(UInt32(readyCount))
      writer.number(UInt32(consumerCount))
    }
  }

  /// Returns the text of the error for a declaration whose arguments differ from those of the existing queue.
  private func inequivalenceText(of queue: BrokerQueue, arguments: [String: String]) -> String {
    let keys = Set(queue.arguments.keys).union(arguments.keys).sorted()
    let key = keys.first { queue.arguments[$0] != arguments[$0] } ?? ""
    func text(_ value: String?) -> String {
      value.map { "the value '\($0)' of type '\(Int($0) == nil ? "longstr" : "signedint")'" } ?? "none"
    }
    return "PRECONDITION_FAILED - inequivalent arg '\(key)' for queue '\(queue.name)' in vhost '/': received "
      + "\(text(arguments[key])) but current is \(text(queue.arguments[key]))"
  }

  /// Returns the arguments of a queue that a story creates.
  func arguments(ofType type: String) -> [String: String] {
    guard type == "default" else { return ["x-queue-type": type] }
    guard version >= Version(3, 13) else {
      return ["x-queue-type": conditions.defaultsToQuorum ? "quorum" : "classic"]
    }
    return ["x-queue-type": "quorum", "x-delivery-limit": "1000000000", "x-overflow": "reject-publish"]
  }

  func create(_ name: String, arguments: [String: String], owner: BrokerConnection? = nil) {
    world.log("queue \(name) is created: \(arguments["x-queue-type"] ?? "classic")")
    queues[name] = BrokerQueue(name, arguments: arguments, owner: owner, broker: self)
  }

  func delete(_ queue: BrokerQueue) {
    guard !queue.isDeleted else { return }
    world.log("queue \(queue.name) is deleted")
    queues[queue.name] = nil
    if queue.isQuorum, version >= Version(4, 0) {
      deletionEndTimes[queue.name] = world.now + random.nextTime(in: .seconds(0.002)...(.seconds(0.025)))
    }
    bindings.removeAll { $0.queue == queue.name }
    queue.delete()
  }

  /// Returns whether a quorum queue is in the last milliseconds of its deletion.
  ///
  /// From RabbitMQ 4.0 on, the broker first cancels the consumers. For a moment after that, a declaration of the
  /// queue succeeds without creating it.
  func isBeingDeleted(_ name: String) -> Bool {
    guard queues[name] == nil, let endTime = deletionEndTimes[name] else { return false }
    return endTime > world.now
  }

  func bind(_ queue: String, to key: String) {
    let binding = Binding(key: key, queue: queue)
    if !bindings.contains(binding) { bindings.append(binding) }
  }

  func queues(boundTo key: String) -> [BrokerQueue] {
    bindings.filter { $0.key == key }.compactMap { queues[$0.queue] }
  }

  /// Returns the channel of a direct reply-to address, which ends with the numbers of its connection and its channel.
  func channel(forReplies name: String) -> BrokerChannel? {
    let parts = name.split(separator: ".").suffix(2).compactMap { Int($0) }
    guard parts.count == 2 else { return nil }
    return connections.first { $0.number == parts[0] }?.channels[UInt16(parts[1])]
  }

  // MARK: Faults

  /// Stops the broker now, and starts it again after `downtime`.
  ///
  /// Half of the connections get `connection.close`, and the others are cut without it.
  func restart(after downtime: Time) {
    downUntil = world.now + downtime
    lastStart = downUntil
    for connection in connections where connection.isOpenAtBroker {
      connection.discardBlockedFrames()
      if connection.number % 2 == 0 {
        connection.close(.shutdown)
      } else {
        connection.cut(noticedAfter: .zero)
      }
    }
    for queue in queuesInOrder { queue.dropTransientMessages() }
  }

  func setAlarm(_ isOn: Bool) {
    world.log(isOn ? "the broker has an alarm" : "the alarm is over")
    hasAlarm = isOn
    if !isOn { for connection in connections where connection.isOpenAtBroker { connection.unblock() } }
  }

  /// Ends all faults of the broker and its queues.
  func recover() {
    downUntil = .zero
    maxMessageSize = nil
    lengthLimits = [:]
    if hasAlarm { setAlarm(false) }
    for queue in queuesInOrder where !queue.hasLeader {
      queue.leaderlessUntil = world.now
      queue.deliver()
    }
    for queue in queuesInOrder {
      queue.brokenUntil = .zero
      queue.unresponsiveUntil = .zero
    }
  }

  /// Leaves a queue without a leader for `duration`.
  func stopQueue(_ queue: BrokerQueue, for duration: Time) {
    queue.leaderlessUntil = world.now + duration
    world.log("queue \(queue.name) has no leader")
    world.schedule(at: queue.leaderlessUntil) { queue.deliver() }
  }

  /// Periodically closes the channels whose oldest delivery has been unacked for too long, as RabbitMQ does before 4.3.
  private func scheduleConsumerTimeoutCheck() {
    guard version < Version(4, 3) else { return }
    world.schedule(after: Self.consumerTimeoutCheckInterval) { [self] in
      for connection in connections where connection.isOpenAtBroker {
        for channel in connection.openChannels { enforceConsumerTimeout(on: channel) }
      }
      scheduleConsumerTimeoutCheck()
    }
  }

  private func enforceConsumerTimeout(on channel: BrokerChannel) {
    guard let oldest = channel.unacked.first else { return }
    guard world.now - oldest.deliveryTime > Self.consumerTimeout else { return }
    onConsumerTimeout(oldest)
    let text =
      "PRECONDITION_FAILED - delivery acknowledgement on channel \(channel.number) timed out. Timeout value used: "
      + "1800000 ms. This timeout value can be configured, see consumers doc guide to learn more"
    channel.close(BrokerError(.preconditionFailed, text))
  }
}
