import CRabbitMQ
import Foundation
import TestSupport
import Testing

@testable import AMQP

/// Tests the log-in state machine with broker frames that are written out byte by byte.
@Suite(.units) struct LoginTests {
  private static func short(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + Array(text.utf8) }
  private static func long(_ bytes: [UInt8]) -> [UInt8] { number(UInt32(bytes.count)) + bytes }
  private static func number(_ value: some FixedWidthInteger) -> [UInt8] {
    withUnsafeBytes(of: value.bigEndian) { Array($0) }
  }
  private static func frame(_ method: [UInt16], _ arguments: [UInt8] = []) -> [UInt8] {
    let payload = method.flatMap { number($0) } + arguments
    return [1, 0, 0] + number(UInt32(payload.count)) + payload + [0xce]
  }
  private static func start(_ mechanisms: String = "PLAIN AMQPLAIN", version: [UInt8] = [0, 9]) -> [UInt8] {
    let properties =
      short("product") + [0x53] + long(Array("RabbitMQ".utf8)) + short("version") + [0x53]
      + long(Array("4.3.6".utf8))
    return frame(
      [10, 10], version + long(properties) + long(Array(mechanisms.utf8)) + long(Array("en_US".utf8)))
  }
  private static func tune(
    channelMax: UInt16 = 2047, frameMax: UInt32 = 131_072, heartbeat: UInt16 = 60
  ) -> [UInt8] {
    frame([10, 30], number(channelMax) + number(frameMax) + number(heartbeat))
  }
  private static let openOK = frame([10, 41], short(""))

  /// Runs a log-in against the bytes that a test sends in place of a broker.
  private final class LoginDriver {
    private let pair: SocketPair
    private var transport: Transport
    private let reader = FrameReader()
    private var login: Login
    private var writer = FrameWriter()

    init(isPipelined: Bool, heartbeat: Duration = .seconds(30), mechanism: Address.Mechanism = .plain) throws
    {
      pair = try SocketPair()
      transport = Transport(descriptor: pair.takeOne())
      var address = Address()
      var options = Connection.Options()
      options.heartbeat = heartbeat
      address.mechanism = mechanism
      login = Login(to: address, options: options, isPipelined: isPipelined)
      try login.begin(using: &writer)
    }

    var isDone: Bool { login.isDone }
    var frameMax: Int { login.frameMax }
    var heartbeat: UInt16 { login.heartbeatSeconds }
    var serverVersion: String { login.serverVersion }

    /// Returns the class and method numbers of the methods that were sent since the last call.
    func sentMethods() -> [[UInt16]] {
      _ = writer.flush(to: &transport)
      var bytes = pair.read()[...]
      if bytes.starts(with: Array("AMQP".utf8)) { bytes = bytes.dropFirst(8) }
      var methods: [[UInt16]] = []
      while !bytes.isEmpty {
        let frame = Array(bytes.prefix(11))
        methods.append([UInt16(frame[7]) << 8 | UInt16(frame[8]), UInt16(frame[9]) << 8 | UInt16(frame[10])])
        bytes = bytes.dropFirst(8 + Int(frame[5]) << 8 + Int(frame[6]))
      }
      return methods
    }

    func receive(_ bytes: [UInt8]) throws {
      pair.write(bytes)
      _ = reader.fill(from: &transport)
      while let frame = try reader.next() { _ = try login.handle(frame.payload.method, using: &writer) }
      _ = reader.fill(from: &transport)
    }
  }

  @Test func `sends start-ok, tune-ok and open at once when pipelined`() throws {
    let driver = try LoginDriver(isPipelined: true)
    expect(driver.sentMethods(), equals: [[10, 11], [10, 31], [10, 40]])
    try driver.receive(Self.start() + Self.tune() + Self.openOK)
    #expect(driver.isDone)
    #expect(driver.serverVersion == "RabbitMQ 4.3.6")
    expect(driver.sentMethods(), equals: [])
  }

  /// A broker with lower limits closes the connection, but some brokers take three seconds to do that.
  @Test(
    arguments: [(9, 131_072, true), (0, 0, true), (1, 131_072, false), (2047, 4096, false)]
      as [(UInt16, UInt32, Bool)])
  func `gives up at once when a broker has lower limits than were sent`(
    channelMax: UInt16, frameMax: UInt32, fits: Bool
  ) throws {
    let driver = try LoginDriver(isPipelined: true)
    try driver.receive(Self.start())
    let limitError = AMQPError(.unavailable, operation: "log in", detail: "the broker has lower limits")
    var error: AMQPError?
    do {
      try driver.receive(Self.tune(channelMax: channelMax, frameMax: frameMax))
    } catch let caught as AMQPError { error = caught }
    #expect(error == (fits ? nil : limitError))
  }

  @Test func `waits for each broker reply when not pipelined`() throws {
    let driver = try LoginDriver(isPipelined: false)
    expect(driver.sentMethods(), equals: [])
    try driver.receive(Self.start())
    expect(driver.sentMethods(), equals: [[10, 11]])
    try driver.receive(Self.tune())
    expect(driver.sentMethods(), equals: [[10, 31], [10, 40]])
    #expect(!driver.isDone)
    try driver.receive(Self.openOK)
    #expect(driver.isDone)
  }

  @Test(arguments: [(131_072, 131_072), (4096, 4096), (0, 131_072), (1_000_000, 131_072)] as [(UInt32, Int)])
  func `uses the lower frame size; 0 from the broker means no limit`(theirs: UInt32, used: Int) throws {
    let driver = try LoginDriver(isPipelined: false)
    try driver.receive(Self.start() + Self.tune(frameMax: theirs))
    #expect(driver.frameMax == used)
  }

  @Test(arguments: [(30, 60, 30), (30, 10, 10), (30, 0, 30), (0, 60, 0)] as [(Int, UInt16, UInt16)])
  func `uses the lower heartbeat; 0 from the broker means no limit`(
    ours: Int, theirs: UInt16, used: UInt16
  ) throws {
    let driver = try LoginDriver(isPipelined: false, heartbeat: .seconds(ours))
    try driver.receive(Self.start() + Self.tune(heartbeat: theirs))
    #expect(driver.heartbeat == used)
  }

  @Test(arguments: [true, false])
  func `refuses to log in when the broker does not offer the mechanism`(isPipelined: Bool) throws {
    let driver = try LoginDriver(isPipelined: isPipelined, mechanism: .external)
    let expected = AMQPError(
      .accessRefused, operation: "log in", detail: "the broker does not offer the log-in mechanism EXTERNAL")
    #expect(throws: expected) { try driver.receive(Self.start()) }
  }

  @Test func `refuses a broker that speaks AMQP 0-8`() throws {
    let driver = try LoginDriver(isPipelined: false)
    #expect(throws: Login.protocolMismatchError) { try driver.receive(Self.start(version: [8, 0])) }
  }

  @Test(arguments: [tune(), openOK, start() + start(), start() + openOK])
  func `reports a broker reply that is out of order`(bytes: [UInt8]) throws {
    let driver = try LoginDriver(isPipelined: false)
    let expected = AMQPError(
      .protocolViolation, operation: "log in", detail: "the broker sent an unexpected answer")
    #expect(throws: expected) { try driver.receive(bytes) }
  }
}
