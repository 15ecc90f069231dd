import CSimulation
import Glibc

/// A client's connection to the model: bytes that arrive late and in pieces, frames, heartbeats, and its end.
final class BrokerConnection: CustomStringConvertible {
  let number: Int
  let program: Program
  unowned let broker: Broker
  private var world: World { broker.world }
  private let descriptor: Int32
  /// What the client writes, and what it reads.
  private let (input, output): (Int32, Int32)
  private var random: SeededRandom

  /// Whether the connection is open for the client, and for the broker.
  private(set) var (isOpenAtClient, isOpenAtBroker) = (true, true)
  /// Whether nothing gets through any more, and nobody knows.
  var isSilent = false { didSet { unreachableSince = isSilent ? world.now : nil } }
  /// Since when the client gets nothing.
  private var unreachableSince: Time?
  /// What was sent before has surely arrived.
  var deliveredUntil: Time {
    let delay = broker.conditions.spikeProbability > 0 ? broker.conditions.maxSpikeLatency : .zero
    return (unreachableSince ?? world.now) - delay - broker.conditions.latency.upperBound
  }
  private var name = ""
  private(set) var channels: [UInt16: BrokerChannel] = [:]
  /// In the order of their numbers.
  var openChannels: [BrokerChannel] {
    channels.values.filter { !$0.isClosed }.sorted { $0.number < $1.number }
  }

  private var received: [UInt8] = []
  private var lastArrival = Time.zero
  /// Frames that wait for the end of an alarm, which stops a connection that publishes.
  private var blockedFrames: [ArraySlice<UInt8>] = []
  private(set) var isBlocked = false
  private var blockedSince = Time.zero
  /// Whether the next message was sent just before the client heard of the alarm, and may have been given up since.
  private var hasLateMessage = false
  /// Why it ended while it was blocked: the broker notices that after the alarm.
  private var pendingEndReason: String?

  /// What is on the way to the client.
  private var packets: [(arrival: Time, bytes: [UInt8])] = []
  private var lastSend = Time(nanoseconds: -1)
  private var lastReceiveTime: Time
  private var heartbeat = Time.zero

  init(_ number: Int, of program: Program, _ request: request, _ broker: Broker) {
    (self.number, self.program, self.broker, descriptor) = (number, program, broker, request.descriptor)
    (input, output) = (request.streams.0, request.streams.1)
    random = SeededRandom(broker.seed, 1, number)
    lastReceiveTime = broker.world.now
  }

  var description: String { "\(program.name)#\(number)" }

  private func latency() -> Time {
    let conditions = broker.conditions
    return random.roll(conditions.spikeProbability)
      ? random.nextTime(in: .seconds(0.001)...conditions.maxSpikeLatency)
      : random.nextTime(in: conditions.latency)
  }

  // MARK: To the broker

  /// Answers the request to connect.
  func accept(_ error: Int32 = 0) {
    world.schedule(after: latency()) { [self] in
      guard isOpenAtClient else { return }
      program_connected(program.pointer, descriptor, error)
      if error != 0 { closeSocket() }
      (isOpenAtBroker, lastReceiveTime) = (error == 0, world.now)
    }
  }

  /// Takes what the client has written; it arrives later.
  func read() {
    guard isOpenAtClient else { return }
    let size = stream_size(world.machine, input)
    if size > 0 {
      let bytes = [UInt8](unsafeUninitializedCapacity: size) {
        $1 = stream_read(world.machine, input, $0.baseAddress, size)
      }
      guard !isSilent else { return }
      lastArrival = max(lastArrival, world.now + latency())
      world.schedule(at: lastArrival) { [self] in receive(bytes) }
    }
    guard !stream_has_writer(world.machine, input) else { return }
    closeSocket()
    // What it has sent before is read first.
    world.schedule(at: max(lastArrival, world.now + latency()) + .seconds(0.000_1)) { [self] in
      end("was closed by the client")
    }
  }

  private func receive(_ bytes: [UInt8]) {
    guard isOpenAtBroker else { return }
    lastReceiveTime = world.now
    received += bytes
    var index = 0
    while received.count >= index + 8 {
      if received[index] == UInt8(ascii: "A") {
        index += 8
        sendStart()
        continue
      }
      let size = Int(UInt32(bigEndianBytes: received[index + 3..<index + 7]))
      guard received.count >= index + size + 8 else { break }
      if received[index + size + 7] != 0xce { world.reportViolation("\(self) sends a malformed frame") }
      let frame = received[index..<index + size + 7]
      index += size + 8
      if isBlocked { blockedFrames.append(frame) } else { handle(frame) }
    }
    received.removeFirst(index)
  }

  private func handle(_ frame: ArraySlice<UInt8>) {
    var reader = WireReader(frame)
    let (type, number, _) = (
      reader.number(UInt8.self), reader.number(UInt16.self), reader.number(UInt32.self)
    )
    guard type != 8 else { return }
    let payload = frame[reader.index...]
    if number == 0 { return handleConnection(payload) }
    if type == 1 {
      let method = Method(reader.number(), reader.number())
      if method == .channelOpen {
        if let old = channels[number], !old.isClosed { world.reportViolation("\(old) is opened twice") }
        channels[number] = BrokerChannel(number, self)
      }
      if method == .channelCloseOk { channels[number]?.handleCloseOk() }
    }
    // What was sent before the client knew of a channel's end is ignored.
    channels[number]?.receive(type, payload)
    // An alarm stops a connection that publishes, after the header of its message.
    if type == 2, broker.hasAlarm {
      (isBlocked, blockedSince) = (true, world.now)
      world.log("\(self) is blocked")
      send(.blocked, on: 0) { $0.shortString("low on memory") }
    }
  }

  func unblock() {
    guard isBlocked else { return }
    isBlocked = false
    hasLateMessage = world.now - blockedSince >= .seconds(5)
    send(.unblocked, on: 0) { _ in }
    let frames = blockedFrames
    blockedFrames = []
    guard let pendingEndReason else {
      for frame in frames { if isBlocked { blockedFrames.append(frame) } else { handle(frame) } }
      return
    }
    // It still publishes what it has received; its end may be faster than all but the first message.
    let first = (frames.firstIndex { $0.first == 3 } ?? -1) + 1
    for frame in frames.prefix(first + random.nextInt(below: frames.count - first + 1)) { handle(frame) }
    let time = channels.values.reduce(world.now) { max($0, $1.busyUntil) }
    world.schedule(at: time + .seconds(0.000_001)) { [self] in end(pendingEndReason) }
  }

  /// - Returns: whether the message that is published now is such a late one.
  func takeLateMessage() -> Bool {
    defer { hasLateMessage = false }
    return hasLateMessage
  }

  /// The broker stops, and loses what it has not published.
  func discardBlockedFrames() { (isBlocked, blockedFrames) = (false, []) }

  private func sendStart() {
    send(.start, on: 0) { writer in
      var properties = WireWriter()
      for (name, text) in [("product", "RabbitMQ"), ("version", broker.conditions.version)] {
        properties.shortString(name)
        properties.number(UInt8(ascii: "S"))
        properties.longString(text.utf8)
      }
      writer.number(UInt16(9))
      writer.longString(properties.bytes)
      writer.longString("PLAIN".utf8)
      writer.longString("en_US".utf8)
    }
  }

  private func handleConnection(_ payload: ArraySlice<UInt8>) {
    var reader = WireReader(payload)
    switch Method(reader.number(), reader.number()) {
    case .startOk:
      name = reader.table()["connection_name"] ?? ""
      send(.tune, on: 0) { writer in
        writer.number(UInt16(2047))
        writer.number(UInt32(131_072))
        writer.number(UInt16(60))
      }
    case .tuneOk:
      reader.skip(6)
      heartbeat = .seconds(Double(reader.number(UInt16.self)))
    case .open:
      world.log("\(self) is open: \(name)")
      send(.openOk, on: 0) { $0.shortString("") }
      scheduleHeartbeat()
    case .close:
      // The channels first do what they were sent.
      world.schedule(at: channels.values.reduce(world.now) { max($0, $1.busyUntil) }) { [self] in
        checkUnsettledDeliveries()
        send(.closeOk, on: 0) { _ in }
        end("is closed")
      }
    case .closeOk: closeSocket()
    case let method: world.reportViolation("\(self) sends connection method \(method)")
    }
  }

  /// A client that closes its connection has settled its tasks, but for those that were on the way to it.
  private func checkUnsettledDeliveries() {
    let tasks = openChannels.flatMap(\.unacked).filter { $0.queue.holds($0) }
    guard !broker.isSlow, let oldest = tasks.first, world.now - oldest.since > .seconds(1) else { return }
    world.reportViolation("\(self) is closed, and has not settled \(tasks.count) tasks")
  }

  private func scheduleHeartbeat() {
    guard heartbeat > .zero else { return }
    world.schedule(after: Time(nanoseconds: heartbeat.nanoseconds / 2)) { [self] in
      guard isOpenAtBroker, isOpenAtClient else { return }
      send { $0.frame(8, 0) { _ in } }
      if world.now - lastReceiveTime > heartbeat + heartbeat + .seconds(1), !isSilent, !broker.isSlow {
        world.reportViolation("\(self) sends no heartbeat for \((world.now - lastReceiveTime).seconds) s")
      }
      scheduleHeartbeat()
    }
  }

  // MARK: To the client

  func send(_ method: Method, on channel: UInt16, _ arguments: (inout WireWriter) -> Void) {
    send { writer in
      writer.frame(1, channel) { writer in
        writer.method(method)
        arguments(&writer)
      }
    }
  }

  func send(_ write: (inout WireWriter) -> Void) {
    guard isOpenAtClient, !isSilent else { return }
    var writer = WireWriter()
    write(&writer)
    // What is sent at the same moment arrives together.
    if lastSend == world.now, !packets.isEmpty {
      packets[packets.count - 1].bytes += writer.bytes
      return
    }
    lastSend = world.now
    let arrival = max(packets.last?.arrival ?? .zero, world.now + latency())
    packets.append((arrival, writer.bytes))
    if packets.count == 1 { world.schedule(at: arrival) { [self] in deliverNextPacket() } }
  }

  private func deliverNextPacket() {
    guard isOpenAtClient, !isSilent, var (_, bytes) = packets.first else { return }
    // Some arrive in two parts; and the client's socket may be full.
    let part = random.roll(0.02) ? 1 + random.nextInt(below: bytes.count) : bytes.count
    let written = bytes.withUnsafeBytes { stream_write(world.machine, output, $0.baseAddress, part) }
    bytes.removeFirst(written)
    if bytes.isEmpty {
      packets.removeFirst()
      if lastSend == world.now { lastSend = Time(nanoseconds: -1) }
    } else {
      packets[0] = (world.now + .seconds(0.000_1), bytes)
    }
    if let next = packets.first {
      world.schedule(at: max(next.arrival, world.now)) { [self] in deliverNextPacket() }
    }
    if packets.isEmpty, !isOpenAtBroker { closeSocket() }
  }

  // MARK: Its end

  private func closeSocket() {
    guard isOpenAtClient else { return }
    isOpenAtClient = false
    stream_close_reader(world.machine, input)
    stream_close_writer(world.machine, output)
  }

  /// Ends it for the client now, in the middle of what is on the way; the broker notices that later.
  func cut(noticedAfter time: Time) {
    guard isOpenAtClient else { return }
    world.log("\(self) is cut")
    unreachableSince = unreachableSince ?? world.now
    closeSocket()
    world.schedule(after: time) { [self] in end("was cut") }
  }

  /// Closes it with a reason; what the client sends from now on is ignored.
  func close(_ code: UInt16, _ text: String) {
    guard isOpenAtBroker, isOpenAtClient else { return }
    send(.close, on: 0) { writer in
      writer.number(code)
      writer.shortString(text)
      writer.number(UInt32(0))
    }
    end("is closed: \(text)")
  }

  /// Both sides have ended it: what refers to it is let go.
  func releaseChannels() { channels = [:] }

  /// The broker has noticed its end, and takes back what it had.
  func end(_ reason: String) {
    guard isOpenAtBroker else { return }
    guard !isBlocked else {
      pendingEndReason = reason
      return
    }
    world.log("\(self) \(reason)")
    isOpenAtBroker = false
    for channel in openChannels { channel.end() }
    for queue in broker.queuesInOrder where queue.owner === self { broker.delete(queue) }
    // After the last packet.
    if packets.isEmpty || isSilent { closeSocket() }
  }
}

extension WireWriter {
  mutating func method(_ method: Method) {
    number(method.classID)
    number(method.methodID)
  }
}

extension UInt32 {
  init(bigEndianBytes bytes: ArraySlice<UInt8>) { self = bytes.reduce(0) { $0 << 8 | UInt32($1) } }
}
