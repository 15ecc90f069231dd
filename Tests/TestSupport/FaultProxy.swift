import Foundation

/// A TCP proxy between a program and its broker that injects faults, built on plain sockets and threads.
///
/// It listens on its own port and forwards to the broker. Every connection has two threads, one for each
/// direction.
public final class FaultProxy: @unchecked Sendable {
  /// What happens to bytes in transit from now on.
  public enum Condition: Equatable, Sendable {
    case normal
    /// Each piece is delayed by this number of seconds.
    case slow(Double)
    /// At most this number of bytes per second is forwarded in each direction.
    case limited(Int)
    /// Each byte is sent separately.
    case trickling
    /// Nothing is forwarded, and no connection is closed, as with an unplugged cable.
    case frozen
    /// Replies of the broker are discarded; data to the broker is forwarded.
    case losingReplies

    /// The number of bytes that are forwarded together.
    fileprivate func largestPiece(of most: Int) -> Int {
      guard case .limited(let rate) = self else { return most }
      return min(most, max(1, rate / 10))
    }
  }

  /// A connection of the program, and the proxy's own to the broker.
  private struct Link {
    let client: Int32
    let broker: Int32
    /// Whether it is open or has bytes to forward.
    var isLive = true
    /// Whether the close of one side is not forwarded to the other.
    var isHalfOpen = false
    var isFrozen = false
    /// Units of the broker's replies that have passed.
    var answers: UnitCounter?
    /// Frames from the program that have passed; the first eight bytes are the protocol header.
    var requests = UnitCounter(unit: .frame, skipping: 8)
    /// The times of the last data from the program (false) and from the broker (true).
    var arrivals: [Bool: DispatchTime] = [:]
  }

  public private(set) var port = 0
  private let brokerPort: Int
  private let listener: Int32
  private let lock = NSLock()
  /// Signalled when the proxy stops.
  private let ending = NSCondition()
  // The lock protects all of these.
  private var condition = Condition.normal
  private var refuses = false
  private var isOver = false
  /// The byte that is still to be corrupted.
  private var damage: (isInAnswer: Bool, bytesToGo: Int, bits: UInt8)?
  private var replacement: (bytes: [UInt8], others: [UInt8])?
  /// All connections; tests number them from 1.
  private var links: [Link] = []
  /// Connections whose replies are discarded.
  private var muted: Set<Int> = []
  /// The point at which a connection freezes.
  private var freezePoint: (number: Int, unit: Unit, units: Int)?
  /// The longest times in seconds without data from the program (false) and from the broker (true).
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

  /// The broker's URL through the proxy.
  public func url(of broker: Broker) -> String { broker.url.replacing(":\(brokerPort)/", with: ":\(port)/") }

  public func set(_ condition: Condition) { lock.withLock { self.condition = condition } }

  /// Closes new connections at once from now on, or no longer.
  public func refuse(_ refuses: Bool) { lock.withLock { self.refuses = refuses } }

  /// Inverts some bits of the byte at offset `bytes` after those that have passed in its direction.
  public func spoil(inAnswer: Bool, after bytes: Int, bits: UInt8) {
    lock.withLock { damage = (inAnswer, bytes, bits) }
  }

  /// Replaces bytes in the broker's replies from now on by as many others, if they arrive in one piece.
  public func replaceInAnswers(_ bytes: [UInt8], by others: [UInt8]) {
    precondition(bytes.count == others.count)
    lock.withLock { replacement = (bytes, others) }
  }

  /// Discards the broker's replies on this connection from now on; connections are numbered from 1.
  public func mute(_ number: Int) { lock.withLock { _ = muted.insert(number) } }

  /// The unit in which replies are counted: AMQP frames or TLS records.
  public enum Unit: Sendable {
    case frame
    case record
  }

  /// Freezes a connection in both directions after this number of units of the broker's replies; connections
  /// are numbered from 1.
  public func freeze(_ number: Int, after units: Int, _ unit: Unit) {
    lock.withLock { freezePoint = (number, unit, units) }
  }

  /// Whether a connection has frozen.
  public var hasFrozen: Bool { lock.withLock { links.contains(where: \.isFrozen) } }

  /// Units of the broker's replies that have passed on each connection, starting with the first.
  public var unitsPassed: [Int] { lock.withLock { links.map { $0.answers?.count ?? 0 } } }

  /// Frames from the program that have passed on all connections, which must not use TLS.
  public var framesSent: Int { lock.withLock { links.reduce(0) { $0 + $1.requests.count } } }

  /// The longest time in seconds without data from the program on any connection.
  public var longestSilenceOfProgram: Double { lock.withLock { silences[false] ?? 0 } }

  /// The same for the broker; a peer that sends nothing for two heartbeats counts as dead.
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

  /// Closes all present connections, or the one of this number, on both sides; new ones are not affected.
  public func cut(only number: Int? = nil) {
    lock.withLock {
      for (index, link) in links.enumerated() where link.isLive && (number ?? index + 1) == index + 1 {
        shutdown(link.client, Int32(SHUT_RDWR))
        shutdown(link.broker, Int32(SHUT_RDWR))
      }
    }
  }

  /// Closes the program's side of all present connections; the broker's side stays open.
  public func halfOpen() {
    lock.withLock {
      for index in links.indices where links[index].isLive {
        links[index].isHalfOpen = true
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
        links.append(Link(client: client, broker: broker))
        return links.count
      }
      let group = DispatchGroup()
      for (from, to, isAnswer) in [(client, broker, false), (broker, client, true)] {
        group.enter()
        Thread.detachNewThread { [self] in
          carry(from, to, isAnswer, of: number)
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

  /// Forwards bytes until one side closes.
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
      if isAnswer { replaceBytes(of: &buffer, count) }
      if !isAnswer { lock.withLock { _ = links[number - 1].requests.pass(buffer[..<count], upTo: nil) } }
      if isAnswer, let allowed = allowance(of: buffer[..<count], on: number), allowed < count {
        _ = forward(buffer[..<allowed], to: to)
        return stayFrozen()
      }
      if !isAnswer && lock.withLock({ links[number - 1].isFrozen }) { return stayFrozen() }
      guard forward(buffer[..<count], to: to) else { return }
    }
  }

  /// Sends all bytes; false when the other side is gone.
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

  /// Counts the units of a piece of the replies.
  ///
  /// - Returns: how many of its bytes may pass before the connection freezes; nil means all.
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

  /// Finds the ends of frames or records in a stream.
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

    /// - Returns: the offset in the bytes where the unit of this number ends; 0 when it has passed before,
    ///   nil when it ends later.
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
          // In one step: unoptimised, a look at each byte takes longer than everything else that the proxy does.
          let length = min(rest, bytes.endIndex - place)
          place += length
          rest -= length
          if rest == 0 { count += 1 }
        }
      }
      return nil
    }
  }

  /// Applies the current fault to a piece.
  ///
  /// - Returns: whether to forward the piece; a frozen piece waits here until the fault is lifted.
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

  private func replaceBytes(of buffer: inout [UInt8], _ count: Int) {
    guard let replacement = lock.withLock({ replacement }) else { return }
    for range in buffer[..<count].ranges(of: replacement.bytes) {
      buffer.replaceSubrange(range, with: replacement.others)
    }
  }

  /// Corrupts the byte that is to be corrupted, if it is in this piece.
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

  /// Calls a function with the address of a port on this machine, and returns the port that it leaves there.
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
