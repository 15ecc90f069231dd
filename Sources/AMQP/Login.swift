internal import CRabbitMQ
internal import SystemSupport

/// The log-in, from the protocol header to `connection.open-ok`, as a state machine without a socket.
///
/// A pipelined log-in sends all its methods at once, with workq's own limits, and fails if the broker's limits are
/// lower. Otherwise each method is sent in response to the broker's, so that the broker's limits are respected. The
/// broker's methods are checked in both cases.
struct Login: ~Copyable {
  /// What `handle(_:using:)` has done with a method.
  enum HandlingResult {
    case handled
    /// The method is not part of a log-in, so the caller must handle it.
    case notLoginMethod
  }

  /// The method that the broker must send next.
  private enum State { case awaitingStart, awaitingTune, awaitingOpenOK, done }

  /// The letters "AMQP" and the version 0-9-1.
  private static let protocolHeader: [UInt8] = [0x41, 0x4d, 0x51, 0x50, 0, 0, 9, 1]

  let address: Address
  /// The name that the broker shows for the connection.
  private let connectionName: String
  let isPipelined: Bool
  private var state: State = .awaitingStart
  private var pool: MemoryPool = MemoryPool()
  /// The product and version that the broker reports in `connection.start`; empty before that.
  private(set) var serverVersion: String = ""
  /// The negotiated maximum size of a frame, in bytes.
  private(set) var frameMax: Int = Connection.defaultFrameMax
  /// The negotiated heartbeat interval, where 0 means that heartbeats are off.
  private(set) var heartbeatSeconds: UInt16
  /// The heartbeat interval that the broker has proposed, or `UInt16.max` if it has proposed none.
  ///
  /// It can be shorter than `heartbeatSeconds`, because a pipelined log-in sends workq's interval before this one is
  /// known.
  private(set) var serverHeartbeatSeconds: UInt16 = .max
  /// The negotiated highest channel number.
  private(set) var channelMax: amqp_channel_t

  init(to address: Address, options: Connection.Options, isPipelined: Bool) {
    self.address = address
    connectionName = options.name
    self.isPipelined = isPipelined
    channelMax = isPipelined ? Channel.maxNumber : Channel.maxFurtherNumber
    let heartbeatInterval = address.heartbeat ?? options.heartbeat
    let (seconds, attoseconds) = heartbeatInterval.components
    // The interval is rounded up, so that a fraction of a second does not become 0, which turns heartbeats off.
    heartbeatSeconds = UInt16(clamping: seconds + (attoseconds > 0 ? 1 : 0))
  }

  var isDone: Bool { state == .done }

  /// What a person may not know about a user whom the broker has refused, because the URL need not show it.
  var noteOnRefusedUser: String? {
    guard address.mechanism == .plain else { return nil }
    if address.username.isEmpty { return "the user name is empty" }
    let isDefaultLogin: Bool = address.username == "guest" && address.password == "guest"
    return isDefaultLogin
      ? "the user was 'guest', whom RabbitMQ by default accepts only from its own machine" : nil
  }

  /// Appends the protocol header, and in a pipelined log-in also all methods of the log-in.
  mutating func begin(using writer: inout FrameWriter) throws(AMQPError) {
    writer.append(Self.protocolHeader)
    guard isPipelined else { return }
    try sendStartOK(using: &writer)
    try sendTuneOKAndOpen(using: &writer)
  }

  /// Handles a method from the broker, and appends the response unless the log-in is pipelined.
  ///
  /// - Throws: `accessRefused` if the broker does not offer the address's mechanism, `unavailable` if its limits are
  ///   too low, `noBroker` for another protocol version, and `protocolViolation` for a method that is out of order.
  mutating func handle(
    _ method: amqp_method_t, using writer: inout FrameWriter
  ) throws(AMQPError) -> HandlingResult {
    switch (unsafe method.id, state) {
    case (AMQP_CONNECTION_START_METHOD, .awaitingStart):
      state = .awaitingTune
      try unsafe handleStart(method.decoded(as: amqp_connection_start_t.self))
      if !isPipelined { try sendStartOK(using: &writer) }
    case (AMQP_CONNECTION_TUNE_METHOD, .awaitingTune):
      state = .awaitingOpenOK
      try unsafe handleTune(method.decoded(as: amqp_connection_tune_t.self))
      if !isPipelined { try sendTuneOKAndOpen(using: &writer) }
    case (AMQP_CONNECTION_OPEN_OK_METHOD, .awaitingOpenOK): state = .done
    case (AMQP_CONNECTION_START_METHOD, _), (AMQP_CONNECTION_TUNE_METHOD, _),
      (AMQP_CONNECTION_OPEN_OK_METHOD, _), (AMQP_CONNECTION_SECURE_METHOD, _):
      throw AMQPError(.protocolViolation, operation: "log in", detail: "the broker sent an unexpected answer")
    default: return .notLoginMethod
    }
    return .handled
  }

  private mutating func handleStart(_ start: amqp_connection_start_t) throws(AMQPError) {
    guard unsafe (start.version_major, start.version_minor) == (0, 9) else {
      throw Self.protocolMismatchError
    }
    let properties = unsafe FieldTable(start.server_properties)
    serverVersion =
      ["product", "version"].compactMap { properties[$0]?.text }.joined(separator: " ").sanitized
    let mechanism = address.mechanism.rawValue
    guard unsafe start.mechanisms.text.split(separator: " ").contains(mechanism[...]) else {
      throw AMQPError(
        .accessRefused, operation: "log in",
        detail: "the broker does not offer the log-in mechanism \(mechanism)")
    }
  }

  /// Lowers each of workq's limits to the broker's limit; a limit of 0 from the broker means that it has none.
  private mutating func handleTune(_ tune: amqp_connection_tune_t) throws(AMQPError) {
    let ownChannelMax = channelMax
    let ownFrameMax = frameMax
    if tune.channel_max > 0 { channelMax = min(channelMax, tune.channel_max) }
    if tune.frame_max > 0 { frameMax = min(frameMax, Int(tune.frame_max)) }
    if tune.heartbeat > 0 { serverHeartbeatSeconds = tune.heartbeat }
    guard !isPipelined else {
      if channelMax == ownChannelMax && frameMax == ownFrameMax { return }
      // The limits that were already sent are too high, so the broker will close the connection. The log-in fails at
      // once, because some brokers take three seconds to do that.
      throw AMQPError(.unavailable, operation: "log in", detail: "the broker has lower limits")
    }
    guard channelMax > 1 else {
      throw AMQPError(
        .unavailable, operation: "log in",
        detail: "the broker allows one channel per connection (channel_max), but workq needs two")
    }
    heartbeatSeconds = min(heartbeatSeconds, serverHeartbeatSeconds)
  }

  private mutating func sendStartOK(using writer: inout FrameWriter) throws(AMQPError) {
    defer { pool.recycle() }
    let user = Array(address.username.utf8)
    let password = Array(address.password.utf8)
    let response: [UInt8] = address.mechanism == .plain ? [0] + user + [0] + password : user
    var start = unsafe amqp_connection_start_ok_t(
      client_properties: pool.table(clientProperties), mechanism: pool.bytes(address.mechanism.rawValue),
      response: pool.bytes(response), locale: pool.bytes("en_US"))
    try unsafe writer.appendMethod(
      AMQP_CONNECTION_START_OK_METHOD, on: 0, fields: &start, operation: "log in")
  }

  private mutating func sendTuneOKAndOpen(using writer: inout FrameWriter) throws(AMQPError) {
    defer { pool.recycle() }
    var tune = amqp_connection_tune_ok_t(
      channel_max: channelMax, frame_max: UInt32(frameMax), heartbeat: heartbeatSeconds)
    try unsafe writer.appendMethod(AMQP_CONNECTION_TUNE_OK_METHOD, on: 0, fields: &tune, operation: "log in")
    var open = unsafe amqp_connection_open_t(
      virtual_host: pool.bytes(address.vhost), capabilities: pool.bytes(""), insist: 0)
    try unsafe writer.appendMethod(AMQP_CONNECTION_OPEN_METHOD, on: 0, fields: &open, operation: "log in")
  }

  /// The client properties that the broker shows.
  private var clientProperties: FieldTable {
    [
      "product": .text("workq"),
      "connection_name": .text(connectionName),
      // Without these capabilities the broker sends nothing when it refuses a password, cancels a consumer or blocks
      // the connection.
      "capabilities": .table([
        "authentication_failure_close": .boolean(true), "consumer_cancel_notify": .boolean(true),
        "connection.blocked": .boolean(true), "basic.nack": .boolean(true),
        "publisher_confirms": .boolean(true),
      ]),
    ]
  }

  /// The error for a server that uses another protocol, or another version of AMQP.
  static var protocolMismatchError: AMQPError {
    AMQPError(.noBroker, operation: "log in", detail: "the server there does not use AMQP 0-9-1")
  }
}
