import CSimulation
import Glibc

/// How the model and its network behave in a story.
struct Conditions: Equatable {
  var version = "3.10.8"
  /// How long a packet takes.
  var latency: ClosedRange<Time> = .seconds(0.000_05)...(.seconds(0.001))
  /// How often one takes up to `spike`.
  var spikes = 0.0
  var spike = Time.seconds(0.1)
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
  private(set) var links: [BrokerLink] = []
  /// Until when deleted quorum queues still seem to exist.
  private var remains: [String: Time] = [:]
  private var chance: Chance
  private var bindings: [(key: String, queue: String)] = []
  private var connections = 0
  /// Until when it refuses connections.
  private var downUntil = Time.zero
  var isRunning: Bool { world.now >= downUntil }
  /// When it has started, or will.
  private(set) var lastStart = Time.zero
  private(set) var hasAlarm = false
  /// The setting `max_message_size`, which limits the body of a publish, in bytes; `nil` if the story has not lowered it.
  var maxMessageSize: Int?
  /// Whether the network can take longer than a client waits.
  var isSlow: Bool { conditions.spikes > 0 && conditions.spike > .seconds(1) }
  /// Called before a client's settlement takes effect.
  var settled: ((Unacknowledged, DeliveryEnd) -> Void)?
  /// Called when a task was unacknowledged for too long.
  var timedOut: (Unacknowledged) -> Void = { _ in }

  init(_ conditions: Conditions, seed: UInt64, _ world: World, _ ledger: Ledger) {
    (self.conditions, self.seed, self.world, self.ledger) = (conditions, seed, world, ledger)
    chance = Chance(seed, 4, 0)
    let parts = conditions.version.split(separator: ".").compactMap { Int($0) }
    version = (parts[0], parts[1])
    checkTimeouts()
  }

  var queuesInOrder: [BrokerQueue] { queues.values.sorted { $0.name < $1.name } }
  var openLinks: [BrokerLink] { links.filter { $0.isOpen && $0.isAlive } }

  // MARK: Connections

  func connect(_ program: Program, _ request: request) {
    connections += 1
    let link = BrokerLink(connections, of: program, request, self)
    links.append(link)
    link.accept(world.now < downUntil ? ECONNREFUSED : 0)
  }

  /// Takes what a program has written.
  func readAll() {
    for link in links { link.read() }
    for link in links where !link.isOpen && !link.isAlive { link.forget() }
    links.removeAll { !$0.isOpen && !$0.isAlive }
  }

  // MARK: Queues

  func missing(_ name: String) -> String { "NOT_FOUND - no queue '\(name)' in vhost '/'" }
  func unavailable(_ name: String) -> String {
    "NOT_FOUND - home node 'rabbit@one' of durable queue '\(name)' in vhost '/' is down or inaccessible"
  }

  /// Closes a channel that uses the exclusive queue of another connection.
  func refuse(_ channel: BrokerChannel, lockedQueue name: String, _ cause: Method) -> Bool {
    guard let owner = queues[name]?.owner, owner !== channel.link else { return false }
    channel.close(
      405,
      "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue '\(name)' in vhost '/'. It could be originally "
        + "declared on another connection or the exclusive property value does not match that of the original declaration.",
      cause)
    return true
  }

  func declare(_ reader: inout WireReader, on channel: BrokerChannel) {
    reader.skip(2)
    let (name, bits) = (reader.short(), reader.number(UInt8.self))
    let (isPassive, isExclusive, isSilent) = (bits & 1 != 0, bits & 4 != 0, bits & 16 != 0)
    var arguments = reader.table()
    if name.hasPrefix("amq.rabbitmq.reply-to.") {
      guard self.channel(forReplies: name)?.receivesReplies == true else {
        return channel.close(404, missing(name), .declare)
      }
      return channel.send(.declareOk) { writer in
        writer.short(name)
        writer.number(UInt32(0))
        writer.number(UInt32(1))
      }
    }
    guard !refuse(channel, lockedQueue: name, .declare) else { return }
    if !isPassive, arguments["x-queue-type"] == nil {
      arguments["x-queue-type"] = conditions.defaultsToQuorum && !isExclusive ? "quorum" : "classic"
    }
    if let queue = queues[name] {
      guard queue.hasLeader else { return channel.close(404, unavailable(name), .declare) }
      if !isPassive, queue.arguments != arguments {
        return channel.close(406, difference(of: queue, arguments), .declare)
      }
    } else if !isBeingDeleted(name) {
      guard !isPassive else { return channel.close(404, missing(name), .declare) }
      // Clients ask so for a property of an existing queue.
      guard arguments["x-expires"] != "0", arguments["x-queue-type"] != "?" else {
        return channel.close(
          406, "PRECONDITION_FAILED - invalid arg for queue '\(name)' in vhost '/'", .declare)
      }
      create(name, arguments, owner: isExclusive ? channel.link : nil)
    }
    if !isPassive { queues[name]?.used() }
    guard !isSilent else { return }
    let queue = queues[name]
    channel.send(.declareOk) { writer in
      writer.short(name)
      writer.number(UInt32(queue?.ready.count ?? 0))
      writer.number(UInt32(queue?.consumers.count ?? 0))
    }
  }

  private func difference(of queue: BrokerQueue, _ arguments: [String: String]) -> String {
    let keys = Set(queue.arguments.keys).union(arguments.keys).sorted()
    let key = keys.first { queue.arguments[$0] != arguments[$0] } ?? ""
    func text(_ value: String?) -> String {
      value.map { "the value '\($0)' of type '\(Int($0) == nil ? "longstr" : "signedint")'" } ?? "none"
    }
    return "PRECONDITION_FAILED - inequivalent arg '\(key)' for queue '\(queue.name)' in vhost '/': received "
      + "\(text(arguments[key])) but current is \(text(queue.arguments[key]))"
  }

  func create(_ name: String, _ arguments: [String: String], owner: BrokerLink? = nil) {
    world.log("queue \(name) is created: \(arguments["x-queue-type"] ?? "classic")")
    queues[name] = BrokerQueue(name, arguments, owner: owner, self)
  }

  func delete(_ queue: BrokerQueue) {
    guard !queue.isDeleted else { return }
    world.log("queue \(queue.name) is deleted")
    queues[queue.name] = nil
    if queue.isQuorum, version >= (4, 0) {
      remains[queue.name] = world.now + chance.time(.seconds(0.002)...(.seconds(0.025)))
    }
    bindings.removeAll { $0.queue == queue.name }
    queue.delete()
  }

  /// Whether a quorum queue has just been deleted: from 4.0 on, its consumers hear of that first, and for some
  /// milliseconds it can be declared without effect.
  func isBeingDeleted(_ name: String) -> Bool {
    queues[name] == nil && remains[name].map { $0 > world.now } ?? false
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
    return links.first { $0.number == parts[0] }?.channels[UInt16(parts[1])]
  }

  // MARK: Faults

  /// It is stopped, and starts again after this time.
  func restart(after time: Time) {
    downUntil = world.now + time
    lastStart = downUntil
    for link in links where link.isAlive {
      link.forgetHeld()
      if link.number % 2 == 0 {
        link.close(320, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'")
      } else {
        link.cut(noticedAfter: .zero)
      }
    }
    for queue in queuesInOrder { queue.forgetTransient() }
  }

  func setAlarm(_ isOn: Bool) {
    world.log(isOn ? "the broker has an alarm" : "the alarm is over")
    hasAlarm = isOn
    if !isOn { for link in links where link.isAlive { link.unblock() } }
  }

  /// All is well from now on.
  func recover() {
    downUntil = .zero
    maxMessageSize = nil
    if hasAlarm { setAlarm(false) }
    for queue in queuesInOrder where !queue.hasLeader {
      queue.outageEnd = world.now
      queue.deliver()
    }
    for queue in queuesInOrder { (queue.breakEnd, queue.silenceEnd) = (.zero, .zero) }
  }

  func stopQueue(_ queue: BrokerQueue, for time: Time) {
    queue.outageEnd = world.now + time
    world.log("queue \(queue.name) has no leader")
    world.at(queue.outageEnd) { queue.deliver() }
  }

  /// Before 4.3, a channel ends when a message is unacknowledged for half an hour.
  private func checkTimeouts() {
    guard version < (4, 3) else { return }
    world.after(.seconds(60)) { [self] in
      for link in links where link.isAlive {
        for channel in link.openChannels {
          guard let oldest = channel.unacknowledged.first, world.now - oldest.since > .seconds(1800) else {
            continue
          }
          timedOut(oldest)
          channel.close(
            406,
            "PRECONDITION_FAILED - delivery acknowledgement on channel \(channel.number) timed out. Timeout value used: "
              + "1800000 ms. This timeout value can be configured, see consumers doc guide to learn more")
        }
      }
      checkTimeouts()
    }
  }
}
