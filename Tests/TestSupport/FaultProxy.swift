import Foundation

/// A TCP proxy that injects faults between a program and its broker.
///
/// The proxy listens on its own port, and uses blocking sockets with two threads for each connection, one for each
/// direction. A chunk is the data of one recv(2). Connections are numbered from 1, in the order in which they were
/// accepted.
public final class FaultProxy: @unchecked Sendable {
  /// The state of the simulated network, which applies to all connections.
  public enum Condition: Equatable, Sendable {
    case normal
    /// Each chunk is delayed by this number of seconds.
    case slow(Double)
    /// At most this number of bytes per second is forwarded in each direction.
    case limited(Int)
    /// Each byte is sent separately.
    case trickling
    /// Nothing is forwarded, and no connection is closed, as with an unplugged cable.
    case frozen
    /// Data from the broker is discarded, while data to the broker is forwarded.
    case losingReplies

    /// Returns the maximum size of a chunk, given the size of the buffer.
    fileprivate func largestPiece(of most: Int) -> Int {
      guard case .limited(let rate) = self else { return most }
      return min(most, max(1, rate / 10))
    }
  }

  /// A connection from the program, paired with the proxy's connection to the broker.
  private struct Link {
    let client: Int32
    let broker: Int32
    /// Whether the connection is open or still has bytes to forward.
    var isLive = true
    /// Whether one side stays open when the other side closes.
    var isHalfOpen = false
    var isFrozen = false
    /// Counts the frames or TLS records that were forwarded from the broker.
    var answers: UnitCounter?
    /// Counts the frames that were forwarded from the program, after the eight bytes of the protocol header.
    var requests = UnitCounter(unit: .frame, skipping: 8)
    /// When data last arrived from the program (key `false`) and from the broker (key `true`).
    var arrivals: [Bool: DispatchTime] = [:]
  }

  public private(set) var port = 0
  private let brokerPort: Int
  private let listener: Int32
  private let lock = NSLock()
  /// Wakes the threads of frozen connections when the proxy stops.
  private let ending = NSCondition()
  // `lock` guards all the following properties.
  private var condition = Condition.normal
  private var refuses = false
  private var freezesNewLinks = false
  private var isOver = false
  /// The pending corruption that `spoil(inAnswer:after:bits:)` requested.
  private var damage: (isInAnswer: Bool, bytesToGo: Int, bits: UInt8)?
  private var replacements: [(isInAnswer: Bool, bytes: [UInt8], others: [UInt8], remainingCount: Int)] = []
  /// All connections so far; connection N is at index N - 1.
  private var links: [Link] = []
  /// The numbers of the connections on which data from the broker is discarded.
  private var muted: Set<Int> = []
  /// Which connection freezes, and after how many frames or TLS records from the broker.
  private var freezePoint: (number: Int, unit: Unit, units: Int)?
  /// The longest times in seconds without data from the program (key `false`) and from the broker (key `true`).
  private var silences: [Bool: Double] = [:]

  public convenience init(to broker: Broker) throws { try self.init(toPort: broker.port) }

  public init(toPort brokerPort: Int) throws {
    self.brokerPort = brokerPort
    listener = try Self.newSocket()
    try Self.call(0) { bind(listener, $0, $1.pointee) }
    try Spawn.check(listen(listener, 64) == 0 ? 0 : errno, "listen")
    port = try Self.call(0) { getsockname(listener, $0, $1) }
    Thread.detachNewThread { [self] in accept() }
  }

  /// Returns the URL that reaches the broker through the proxy.
  public func url(of broker: Broker) -> String { broker.url.replacing(":\(brokerPort)/", with: ":\(port)/") }

  public func set(_ condition: Condition) { lock.withLock { self.condition = condition } }

  /// Sets whether the proxy closes new connections as soon as it has accepted them.
  public func refuse(_ refuses: Bool) { lock.withLock { self.refuses = refuses } }

  /// Makes each further connection silent from its start, while the current connections keep working.
  public func freezeNewConnections() { lock.withLock { freezesNewLinks = true } }

  /// Inverts `bits` in one byte, after forwarding `bytes` more bytes unchanged in the same direction.
  ///
  /// `inAnswer` selects the data from the broker instead of the data from the program.
  public func spoil(inAnswer: Bool, after bytes: Int, bits: UInt8) {
    lock.withLock { damage = (inAnswer, bytes, bits) }
  }

  /// Replaces a byte sequence in further data from the broker with another sequence of the same length, up to `times` times.
  ///
  /// A sequence that spans two chunks is not replaced.
  public func replaceInAnswers(_ bytes: [UInt8], by others: [UInt8], times: Int = .max) {
    precondition(bytes.count == others.count)
    lock.withLock { replacements.append((true, bytes, others, times)) }
  }

  /// Replaces a byte sequence in all further data from the program, as `replaceInAnswers(_:by:times:)` does for the broker.
  public func replaceInRequests(_ bytes: [UInt8], by others: [UInt8]) {
    precondition(bytes.count == others.count)
    lock.withLock { replacements.append((false, bytes, others, .max)) }
  }

  /// Discards all further data from the broker on the connection with this number.
  public func mute(_ number: Int) { lock.withLock { _ = muted.insert(number) } }

  /// The unit in which data from the broker is counted: AMQP frames or TLS records.
  public enum Unit: Sendable {
    case frame
    case record
  }

  /// Freezes the connection with this number in both directions, once it has forwarded `units` units from the broker.
  public func freeze(_ number: Int, after units: Int, _ unit: Unit) {
    lock.withLock { freezePoint = (number, unit, units) }
  }

  /// Whether a connection has frozen.
  public var hasFrozen: Bool { lock.withLock { links.contains(where: \.isFrozen) } }

  /// The number of frames or TLS records that each connection has forwarded from the broker.
  public var unitsPassed: [Int] { lock.withLock { links.map { $0.answers?.count ?? 0 } } }

  /// The number of frames that all connections have forwarded from the program; meaningless with TLS.
  public var framesSent: Int { lock.withLock { links.reduce(0) { $0 + $1.requests.count } } }

  /// The longest time in seconds without data from the program on any connection.
  public var longestSilenceOfProgram: Double { lock.withLock { silences[false] ?? 0 } }

  /// The longest time in seconds without data from the broker on any connection.
  ///
  /// A peer that sends nothing for two heartbeat intervals counts as dead.
  public var longestSilenceOfBroker: Double { lock.withLock { silences[true] ?? 0 } }

  private func noteArrival(_ number: Int, isBroker: Bool) {
    let now = DispatchTime.now()
    lock.withLock {
      guard let last = links[number - 1].arrivals.updateValue(now, forKey: isBroker) else { return }
      let silence = Double(now.uptimeNanoseconds - last.uptimeNanoseconds) / 1_000_000_000
      silences[isBroker] = max(silence, silences[isBroker] ?? 0)
    }
  }

  /// The number of connections that are open or have bytes to forward.
  public var liveConnections: Int { lock.withLock { links.count(where: \.isLive) } }

  /// The number of connections accepted so far.
  public var connections: Int { lock.withLock { links.count } }

  /// Closes both sides of all current connections, or only of the connection with this number.
  ///
  /// Later connections are not affected.
  public func cut(only number: Int? = nil) {
    lock.withLock {
      for (index, link) in links.enumerated() where link.isLive && (number ?? index + 1) == index + 1 {
        shutdown(link.client, Int32(SHUT_RDWR))
        shutdown(link.broker, Int32(SHUT_RDWR))
      }
    }
  }

  /// Closes the program's side of all current connections, and leaves the broker's side open.
  ///
  /// The next data from the broker closes that side, too, unless `untilStop` is set.
  public func halfOpen(untilStop: Bool = false) {
    lock.withLock {
      for index in links.indices where links[index].isLive {
        links[index].isHalfOpen = true
        if untilStop { links[index].isFrozen = true }
        shutdown(links[index].client, Int32(SHUT_RDWR))
      }
    }
  }

  /// Stops the proxy and closes its connections; the creator of the proxy must call this.
  public func stop() {
    lock.withLock {
      isOver = true
      for index in links.indices { links[index].isHalfOpen = false }
    }
    ending.withLock { ending.broadcast() }
    cut()
    shutdown(listener, Int32(SHUT_RDWR))
  }

  // MARK: Threads

  private func accept() {
    while true {
      let client = Glibc.accept(listener, nil, nil)
      let (ends, refuses) = lock.withLock { (isOver, self.refuses) }
      if ends || (client < 0 && errno != EINTR && errno != ECONNABORTED) {
        if client >= 0 { close(client) }
        close(listener)
        return
      }
      guard client >= 0 else { continue }
      guard !refuses, let broker = try? connect() else {
        close(client)
        continue
      }
      let number = lock.withLock {
        links.append(Link(client: client, broker: broker, isFrozen: freezesNewLinks))
        return links.count
      }
      let group = DispatchGroup()
      for (from, to, isAnswer) in [(client, broker, false), (broker, client, true)] {
        group.enter()
        Thread.detachNewThread { [self] in
          carry(from, to, isAnswer, of: number)
          let link = lock.withLock { links[number - 1] }
          if link.isHalfOpen, link.isFrozen { stayFrozen() }
          if !lock.withLock({ links[number - 1].isHalfOpen }) {
            shutdown(from, Int32(SHUT_RDWR))
            shutdown(to, Int32(SHUT_RDWR))
          }
          group.leave()
        }
      }
      group.notify(queue: .global()) { [self] in
        lock.withLock { links[number - 1].isLive = false }
        close(client)
        close(broker)
      }
    }
  }

  /// Forwards one direction of a connection until either side closes; `isAnswer` means from the broker.
  private func carry(_ from: Int32, _ to: Int32, _ isAnswer: Bool, of number: Int) {
    var buffer = [UInt8](repeating: 0, count: 65_536)
    while true {
      let count = recv(from, &buffer, lock.withLock { condition.largestPiece(of: buffer.count) }, 0)
      if count < 0 && errno == EINTR { continue }
      noteArrival(number, isBroker: isAnswer)
      guard count > 0 else { return }
      guard passes(count, isAnswer) else { continue }
      if isAnswer && lock.withLock({ muted.contains(number) }) { continue }
      damage(&buffer, count, isAnswer)
      replaceBytes(of: &buffer, count, isAnswer)
      if !isAnswer { lock.withLock { _ = links[number - 1].requests.pass(buffer[..<count], upTo: nil) } }
      if isAnswer, let allowed = allowance(of: buffer[..<count], on: number), allowed < count {
        _ = forward(buffer[..<allowed], to: to)
        return stayFrozen()
      }
      if !isAnswer && lock.withLock({ links[number - 1].isFrozen }) { return stayFrozen() }
      guard forward(buffer[..<count], to: to) else { return }
    }
  }

  /// Sends all the bytes, and returns false if the socket's peer has closed the connection.
  private func forward(_ bytes: ArraySlice<UInt8>, to socket: Int32) -> Bool {
    let most = lock.withLock { condition == .trickling } ? 1 : bytes.count
    var rest = bytes
    while !rest.isEmpty {
      let count = rest.prefix(most).withUnsafeBytes {
        send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
      }
      if count < 0 && errno == EINTR { continue }
      guard count > 0 else { return false }
      rest = rest.dropFirst(count)
    }
    return true
  }

  /// Counts the units in a chunk from the broker, and marks the connection as frozen when it reaches the freeze point.
  ///
  /// - Returns: The number of bytes to forward before the connection freezes, or nil to forward the whole chunk.
  private func allowance(of bytes: ArraySlice<UInt8>, on number: Int) -> Int? {
    lock.withLock {
      let limit = freezePoint?.number == number ? freezePoint?.units : nil
      var counter = links[number - 1].answers ?? UnitCounter(unit: freezePoint?.unit ?? .frame)
      defer { links[number - 1].answers = counter }
      guard let allowed = counter.pass(bytes, upTo: limit) else { return nil }
      links[number - 1].isFrozen = true
      return allowed
    }
  }

  /// Keeps the connection open and silent until the proxy stops.
  private func stayFrozen() {
    ending.lock()
    while !lock.withLock({ isOver }) { ending.wait() }
    ending.unlock()
  }

  /// Counts the AMQP frames or TLS records in a byte stream.
  private struct UnitCounter {
    let unit: Unit
    private(set) var count = 0
    private var header: [UInt8] = []
    private var rest = 0
    private var skipped: Int

    init(unit: Unit, skipping skipped: Int = 0) {
      self.unit = unit
      self.skipped = skipped
    }

    /// Counts the units in the next chunk of the stream, and stops when the count reaches `limit`.
    ///
    /// - Returns: The offset in `bytes` at which the count reached `limit`, which is 0 if it did so in an earlier
    ///   chunk, or nil if no byte of this chunk lies beyond the limit.
    mutating func pass(_ bytes: ArraySlice<UInt8>, upTo limit: Int?) -> Int? {
      var place = bytes.startIndex
      while place < bytes.endIndex {
        if count == limit { return place - bytes.startIndex }
        if skipped > 0 {
          let length = min(skipped, bytes.endIndex - place)
          place += length
          skipped -= length
        } else if rest == 0 {
          header.append(bytes[place])
          place += 1
          guard header.count == (unit == .frame ? 7 : 5) else { continue }
          let size = header[3...].reduce(0) { $0 << 8 | Int($1) }
          rest = unit == .frame ? size + 1 : size
          header = []
          if rest == 0 { count += 1 }
        } else {
          // Skip the payload in one step. In a debug build, visiting each byte would take longer than everything else
          // that the proxy does.
          let length = min(rest, bytes.endIndex - place)
          place += length
          rest -= length
          if rest == 0 { count += 1 }
        }
      }
      return nil
    }
  }

  /// Applies the current condition to a chunk of `count` bytes, and blocks while the condition delays or freezes it.
  ///
  /// - Returns: Whether to forward the chunk.
  private func passes(_ count: Int, _ isAnswer: Bool) -> Bool {
    while true {
      let (condition, isOver) = lock.withLock { (self.condition, self.isOver) }
      if isOver { return false }
      switch condition {
      case .normal, .trickling: return true
      case .losingReplies: return !isAnswer
      case .slow(let seconds):
        usleep(UInt32(seconds * 1_000_000))
        return true
      case .limited(let rate):
        usleep(UInt32(count * 1_000_000 / rate))
        return true
      case .frozen: usleep(5000)
      }
    }
  }

  private func replaceBytes(of buffer: inout [UInt8], _ count: Int, _ isAnswer: Bool) {
    lock.withLock {
      for (index, replacement) in replacements.enumerated() where replacement.isInAnswer == isAnswer {
        for range in buffer[..<count].ranges(of: replacement.bytes).prefix(replacement.remainingCount) {
          buffer.replaceSubrange(range, with: replacement.others)
          replacements[index].remainingCount -= 1
        }
      }
    }
  }

  /// Applies the pending corruption if its byte is in this chunk.
  private func damage(_ buffer: inout [UInt8], _ count: Int, _ isAnswer: Bool) {
    lock.withLock {
      guard let present = damage, present.isInAnswer == isAnswer else { return }
      guard present.bytesToGo < count else {
        damage?.bytesToGo -= count
        return
      }
      buffer[present.bytesToGo] ^= present.bits
      damage = nil
    }
  }

  // MARK: Sockets

  private func connect() throws -> Int32 {
    let socket = try Self.newSocket()
    do {
      try Self.call(brokerPort) { Glibc.connect(socket, $0, $1.pointee) }
    } catch {
      close(socket)
      throw error
    }
    return socket
  }

  private static func newSocket() throws -> Int32 {
    let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    try Spawn.check(socket < 0 ? errno : 0, "socket")
    var yes: Int32 = 1
    setsockopt(socket, Int32(IPPROTO_TCP), TCP_NODELAY, &yes, 4)
    return socket
  }

  /// Calls a socket function with the loopback address of `port`, and returns the port in that address afterwards.
  @discardableResult
  private static func call(
    _ port: Int, _ function: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32
  ) throws -> Int {
    var address = sockaddr_in()
    var size = socklen_t(MemoryLayout<sockaddr_in>.size)
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = UInt16(port).bigEndian
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    let result = withUnsafeMutablePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { function($0, &size) }
    }
    try Spawn.check(result == 0 ? 0 : errno, "port \(port)")
    return Int(UInt16(bigEndian: address.sin_port))
  }
}
