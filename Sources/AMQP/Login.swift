internal import CRabbitMQ
internal import SystemSupport

/// The log-in, from the protocol header to `connection.open-ok`, as a state machine without a socket.
///
/// Pipelined, everything is sent at once, without waiting for the broker's replies, for a connection that needs two
/// channels; otherwise step by step, so that the broker's offers are respected. The replies are checked either way.
struct Login: ~Copyable {
  /// What the broker sends next.
  private enum State { case awaitingStart, awaitingTune, awaitingOpenOK, done }

  private let address: Address
  /// The connection's name at the broker.
  private let connectionName: String
  private let isPipelined: Bool
  private var state = State.awaitingStart
  private var pool = MemoryPool()
  /// The broker's product and version, as it reports them.
  private(set) var serverVersion = ""
  /// The negotiated size of a frame, in bytes.
  private(set) var frameMax = Connection.defaultFrameMax
  /// The negotiated interval, in seconds; 0 means no heartbeats.
  private(set) var heartbeatSeconds: UInt16
  /// The broker's interval, in seconds: a pipelined log-in has agreed on ours before it is known.
  private(set) var serverHeartbeatSeconds = UInt16.max
  private(set) var channelMax = Channel.maxNumber

  init(to address: Address, options: Connection.Options, isPipelined: Bool) {
    (self.address, connectionName, self.isPipelined) = (address, options.name, isPipelined)
    let (seconds, rest) = (address.heartbeat ?? options.heartbeat).components
    // Rounded up, so that a short interval does not become 0 (off).
    heartbeatSeconds = UInt16(clamping: seconds + (rest > 0 ? 1 : 0))
  }

  var isDone: Bool { state == .done }

  mutating func begin(using writer: inout FrameWriter) throws(AMQPError) {
    writer.append([0x41, 0x4d, 0x51, 0x50, 0, 0, 9, 1])  // "AMQP", version 0-9-1
    guard isPipelined else { return }
    try sendStartOK(using: &writer)
    try sendTuneOKAndOpen(using: &writer)
  }

  /// Handles one of the broker's methods, and writes the reply; returns whether it was part of a log-in.
  ///
  /// - Throws: `accessRefused` when the broker does not offer the address's mechanism; `protocolViolation` for a
  ///   reply out of order.
  mutating func handle(_ method: amqp_method_t, using writer: inout FrameWriter) throws(AMQPError) -> Bool {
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
    default: return false
    }
    return true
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

  /// The lower of the broker's limit and ours; 0 means no limit.
  private mutating func handleTune(_ tune: amqp_connection_tune_t) throws(AMQPError) {
    let sent = (channelMax, frameMax)
    if tune.channel_max > 0 { channelMax = min(channelMax, tune.channel_max) }
    if tune.frame_max > 0 { frameMax = min(frameMax, Int(tune.frame_max)) }
    if tune.heartbeat > 0 { serverHeartbeatSeconds = tune.heartbeat }
    guard !isPipelined else {
      // The broker would end the connection, and some take three seconds for that.
      if (channelMax, frameMax) == sent { return }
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
    let (user, password) = (Array(address.username.utf8), Array(address.password.utf8))
    let response: [UInt8] = address.mechanism == .plain ? [0] + user + [0] + password : user
    var start = unsafe amqp_connection_start_ok_t(
      client_properties: pool.table(clientProperties),
      mechanism: pool.bytes(address.mechanism.rawValue),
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

  static var protocolMismatchError: AMQPError {
    AMQPError(.noBroker, operation: "log in", detail: "the server there does not use AMQP 0-9-1")
  }
}
