import CSimulation
import Glibc

/// How the model and its network behave in a story.
struct Conditions: Equatable {
  var version = "3.10.8"
  /// How long a packet takes.
  var latency: ClosedRange<Time> = .seconds(0.000_05)...(.seconds(0.001))
  /// How often one takes up to `spike`.
  var spikeProbability = 0.0
  var maxSpikeLatency = Time.seconds(0.1)
  /// How long a queue needs to store a message.
  var confirmTime: ClosedRange<Time> = .seconds(0.000_1)...(.seconds(0.01))
  /// Whether new queues without a type are quorum queues.
  var defaultsToQuorum = false
}

/// A model of RabbitMQ from 3.10 to 4.3, as far as `workq` sees it.
final class Broker {
  let world: World
  let ledger: Ledger
  let conditions: Conditions
  let seed: UInt64
  let version: (Int, Int)
  private(set) var queues: [String: BrokerQueue] = [:]
  private(set) var connections: [BrokerConnection] = []
  /// Until when deleted quorum queues still seem to exist.
  private var deletionEndTimes: [String: Time] = [:]
  private var random: SeededRandom
  private var bindings: [(key: String, queue: String)] = []
  private var connectionCount = 0
  /// Until when it refuses connections.
  private var downUntil = Time.zero
  var isRunning: Bool { world.now >= downUntil }
  /// When it has started, or will.
  private(set) var lastStart = Time.zero
  private(set) var hasAlarm = false
  /// The setting `max_message_size`, which limits the body of a publish, in bytes; `nil` if the story has not lowered it.
  var maxMessageSize: Int?
  /// Whether the network can take longer than a client waits.
  var isSlow: Bool { conditions.spikeProbability > 0 && conditions.maxSpikeLatency > .seconds(1) }
  /// Called before a client's settlement takes effect.
  var onSettle: ((UnackedDelivery, Disposition) -> Void)?
  /// Called when a task was unacknowledged for too long.
  var onConsumerTimeout: (UnackedDelivery) -> Void = { _ in }

  init(_ conditions: Conditions, seed: UInt64, _ world: World, _ ledger: Ledger) {
    (self.conditions, self.seed, self.world, self.ledger) = (conditions, seed, world, ledger)
    random = SeededRandom(seed, 4, 0)
    let parts = conditions.version.split(separator: ".").compactMap { Int($0) }
    version = (parts[0], parts[1])
    scheduleConsumerTimeoutCheck()
  }

  var queuesInOrder: [BrokerQueue] { queues.values.sorted { $0.name < $1.name } }
  var openConnections: [BrokerConnection] { connections.filter { $0.isOpenAtClient && $0.isOpenAtBroker } }

  // MARK: Connections

  func connect(_ program: Program, _ request: request) {
    connectionCount += 1
    let connection = BrokerConnection(connectionCount, of: program, request, self)
    connections.append(connection)
    connection.accept(world.now < downUntil ? ECONNREFUSED : 0)
  }

  /// Takes what a program has written.
  func readAll() {
    for connection in connections { connection.read() }
    for connection in connections where !connection.isOpenAtClient && !connection.isOpenAtBroker {
      connection.releaseChannels()
    }
    connections.removeAll { !$0.isOpenAtClient && !$0.isOpenAtBroker }
  }

  // MARK: Queues

  func notFoundText(_ name: String) -> String { "NOT_FOUND - no queue '\(name)' in vhost '/'" }
  func unavailableText(_ name: String) -> String {
    "NOT_FOUND - home node 'rabbit@one' of durable queue '\(name)' in vhost '/' is down or inaccessible"
  }

  /// Closes a channel that uses the exclusive queue of another connection.
  func refuse(_ channel: BrokerChannel, lockedQueue name: String, _ cause: Method) -> Bool {
    guard let owner = queues[name]?.owner, owner !== channel.connection else { return false }
    channel.close(
      405,
      "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue '\(name)' in vhost '/'. It could be originally "
        + "declared on another connection or the exclusive property value does not match that of the original declaration.",
      cause)
    return true
  }

  func declare(_ reader: inout WireReader, on channel: BrokerChannel) {
    reader.skip(2)
    let (name, bits) = (reader.shortString(), reader.number(UInt8.self))
    let (isPassive, isExclusive, isSilent) = (bits & 1 != 0, bits & 4 != 0, bits & 16 != 0)
    var arguments = reader.table()
    if name.hasPrefix("amq.rabbitmq.reply-to.") {
      guard self.channel(forReplies: name)?.receivesReplies == true else {
        return channel.close(404, notFoundText(name), .declare)
      }
      return channel.send(.declareOk) { writer in
        writer.shortString(name)
        writer.number(UInt32(0))
        writer.number(UInt32(1))
      }
    }
    guard !refuse(channel, lockedQueue: name, .declare) else { return }
    if !isPassive, arguments["x-queue-type"] == nil {
      arguments["x-queue-type"] = conditions.defaultsToQuorum && !isExclusive ? "quorum" : "classic"
    }
    if let queue = queues[name] {
      guard queue.hasLeader else { return channel.close(404, unavailableText(name), .declare) }
      if !isPassive, queue.arguments != arguments {
        return channel.close(406, inequivalenceText(of: queue, arguments), .declare)
      }
    } else if !isBeingDeleted(name) {
      guard !isPassive else { return channel.close(404, notFoundText(name), .declare) }
      // Clients ask so for a property of an existing queue.
      guard arguments["x-expires"] != "0", arguments["x-queue-type"] != "?" else {
        return channel.close(
          406, "PRECONDITION_FAILED - invalid arg for queue '\(name)' in vhost '/'", .declare)
      }
      create(name, arguments, owner: isExclusive ? channel.connection : nil)
    }
    if !isPassive { queues[name]?.recordUse() }
    guard !isSilent else { return }
    let queue = queues[name]
    channel.send(.declareOk) { writer in
      writer.shortString(name)
      writer.number(UInt32(queue?.ready.count ?? 0))
      writer.number(UInt32(queue?.consumers.count ?? 0))
    }
  }

  private func inequivalenceText(of queue: BrokerQueue, _ arguments: [String: String]) -> String {
    let keys = Set(queue.arguments.keys).union(arguments.keys).sorted()
    let key = keys.first { queue.arguments[$0] != arguments[$0] } ?? ""
    func text(_ value: String?) -> String {
      value.map { "the value '\($0)' of type '\(Int($0) == nil ? "longstr" : "signedint")'" } ?? "none"
    }
    return "PRECONDITION_FAILED - inequivalent arg '\(key)' for queue '\(queue.name)' in vhost '/': received "
      + "\(text(arguments[key])) but current is \(text(queue.arguments[key]))"
  }

  func create(_ name: String, _ arguments: [String: String], owner: BrokerConnection? = nil) {
    world.log("queue \(name) is created: \(arguments["x-queue-type"] ?? "classic")")
    queues[name] = BrokerQueue(name, arguments, owner: owner, self)
  }

  func delete(_ queue: BrokerQueue) {
    guard !queue.isDeleted else { return }
    world.log("queue \(queue.name) is deleted")
    queues[queue.name] = nil
    if queue.isQuorum, version >= (4, 0) {
      deletionEndTimes[queue.name] = world.now + random.nextTime(in: .seconds(0.002)...(.seconds(0.025)))
    }
    bindings.removeAll { $0.queue == queue.name }
    queue.delete()
  }

  /// Whether a quorum queue has just been deleted: from 4.0 on, its consumers hear of that first, and for some
  /// milliseconds it can be declared without effect.
  func isBeingDeleted(_ name: String) -> Bool {
    queues[name] == nil && deletionEndTimes[name].map { $0 > world.now } ?? false
  }

  func bind(_ queue: String, to key: String) {
    if !bindings.contains(where: { $0 == (key, queue) }) { bindings.append((key, queue)) }
  }
  func queues(boundTo key: String) -> [BrokerQueue] {
    bindings.filter { $0.key == key }.compactMap { queues[$0.queue] }
  }

  func channel(forReplies name: String) -> BrokerChannel? {
    let parts = name.split(separator: ".").suffix(2).compactMap { Int($0) }
    guard parts.count == 2 else { return nil }
    return connections.first { $0.number == parts[0] }?.channels[UInt16(parts[1])]
  }

  // MARK: Faults

  /// It is stopped, and starts again after this time.
  func restart(after time: Time) {
    downUntil = world.now + time
    lastStart = downUntil
    for connection in connections where connection.isOpenAtBroker {
      connection.discardBlockedFrames()
      if connection.number % 2 == 0 {
        connection.close(320, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'")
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

  /// All is well from now on.
  func recover() {
    downUntil = .zero
    maxMessageSize = nil
    if hasAlarm { setAlarm(false) }
    for queue in queuesInOrder where !queue.hasLeader {
      queue.leaderlessUntil = world.now
      queue.deliver()
    }
    for queue in queuesInOrder { (queue.brokenUntil, queue.unresponsiveUntil) = (.zero, .zero) }
  }

  func stopQueue(_ queue: BrokerQueue, for time: Time) {
    queue.leaderlessUntil = world.now + time
    world.log("queue \(queue.name) has no leader")
    world.schedule(at: queue.leaderlessUntil) { queue.deliver() }
  }

  /// Before 4.3, a channel ends when a message is unacknowledged for half an hour.
  private func scheduleConsumerTimeoutCheck() {
    guard version < (4, 3) else { return }
    world.schedule(after: .seconds(60)) { [self] in
      for connection in connections where connection.isOpenAtBroker {
        for channel in connection.openChannels {
          guard let oldest = channel.unacked.first, world.now - oldest.since > .seconds(1800) else {
            continue
          }
          onConsumerTimeout(oldest)
          channel.close(
            406,
            "PRECONDITION_FAILED - delivery acknowledgement on channel \(channel.number) timed out. Timeout value used: "
              + "1800000 ms. This timeout value can be configured, see consumers doc guide to learn more")
        }
      }
      scheduleConsumerTimeoutCheck()
    }
  }
}
