internal import CRabbitMQ
internal import Glibc
package import SystemSupport

/// A connection to a broker, with a channel for tasks, and others for questions about queues.
///
/// 1. `nextEvent(within:)` continues what `init` begins; `opened` is its first event.
/// 2. Each request gets one answer, as an event. The end of the connection is an error, and answers all.
/// 3. No send blocks, and no call waits past its deadline, or past `Interruption.requestDescriptor`.
/// 4. When the connection ends, also by deinitialization, the broker requeues unacknowledged tasks.
package final class Connection {
  package struct Options {
    /// The name that the broker shows for this connection.
    package var name = "workq"
    /// Time limit of one attempt, from the name look-up to the end of the log-in.
    package var connectTimeout = Duration.seconds(5)
    /// Our interval, zero to turn heartbeats off; the lower of this and the broker's value is used.
    package var heartbeat = Duration.seconds(30)
    package var rpcTimeout = Duration.seconds(30)
    /// Called with a line for `--verbose`.
    package var logVerbose: (String) -> Void = { _ in }

    package init() {}
  }

  /// RabbitMQ's default for the maximum size of a frame, in bytes.
  static let defaultFrameMax = 131_072

  package static var libraryVersion: String { unsafe String(cString: amqp_version()) }

  package let address: Address
  /// The same, at the IP address that has accepted the connection: later, the name may be another broker's.
  package var pinnedAddress: Address {
    var address = address
    address.pinnedEndpoint = transport.endpoint
    return address
  }
  package let options: Options
  private let connectDeadline: Instant
  private var transport: Transport
  private var reader = FrameReader()
  var login: Login
  var writer = FrameWriter()
  /// nil before the log-in is complete, and without heartbeats.
  var heartbeats: Heartbeats?
  /// When the transport last accepted a part of a backlog, or a backlog began, or the broker stopped blocking publishers;
  /// first, when the log-in was complete.
  package internal(set) var lastProgressAt = Instant.now
  private var hadUnsentAfterLastWrite = false
  /// The number of reads that have returned data.
  ///
  /// While this number stays the same, the broker has sent nothing.
  package private(set) var readCount: Int = 0
  /// Whether the broker has sent nothing for two heartbeat intervals.
  package var hasMissedHeartbeats: Bool { heartbeats?.hasTimedOut == true }
  /// About how long an answer takes that is given at once, from the end of the log-in; zero if that was pipelined.
  package internal(set) var roundTripTime = Duration.zero
  /// Why the broker blocks publishers; nil while it does not.
  package internal(set) var blockedReason: String?
  package private(set) var isClosing = false
  /// Whether the broker has answered `close(within:isInterruptible:)`.
  package internal(set) var isClosed = false
  var taskChannel: Channel
  /// The channel of `listen(on:)`.
  var listenerChannel: Channel?
  /// Open channels, for the next questions, then those that may be opened, the one that has rested for longest first.
  var freeChannels: ArraySlice<Channel>
  /// Whether another can take the place of the tasks' channel: it may still be closing.
  package var hasFreeChannel: Bool { !freeChannels.isEmpty }
  /// Those that are not answered; they have a channel when they are sent.
  var pendingRequests: [(question: QueueRequest, channel: Channel?)] = []
  var pool = MemoryPool()
  /// Events that arrived while an answer was waited for.
  var pendingEvents: ArraySlice<Event> = []

  // MARK: Opening

  /// Connects to one broker, and waits until it has accepted that.
  package static func open(to address: Address, options: Options) throws(AMQPError) -> Connection {
    let connection = try Connection(to: address, options: options)
    try connection.waitUntilOpen()
    return connection
  }

  /// Waits until the log-in is complete; the first signal ends that.
  package func waitUntilOpen() throws(AMQPError) {
    while !isOpen {
      _ = try nextEvent(by: .never, operation: "connect", interruptedBy: Interruption.connectDescriptor)
    }
  }

  /// Starts to connect and to log in; `nextEvent(within:)` continues that.
  ///
  /// With `isPipelined`, the log-in is sent without waiting for the broker's replies, and the first messages follow in
  /// the same write: everything takes one round trip. If that fails, an attempt step by step gives a more precise
  /// error.
  ///
  /// - Throws: `tls` or `badFile`.
  package convenience init(
    to address: Address, options: Options, isPipelined: Bool = false
  ) throws(AMQPError) {
    let openBy = Instant.after(address.connectTimeout ?? options.connectTimeout)
    let transport = try Transport(to: address, by: openBy)
    self.init(
      to: address, options: options, transport: transport, connectDeadline: openBy, isPipelined: isPipelined)
    try login.begin(using: &writer)
    flush()
  }

  /// Throws nothing: the optimizer would release the noncopyable properties that are not set yet.
  private init(
    to address: Address, options: Options, transport: consuming Transport, connectDeadline openBy: Instant,
    isPipelined: Bool
  ) {
    (self.address, self.options, self.connectDeadline) = (address, options, openBy)
    self.transport = transport
    login = Login(to: address, options: options, isPipelined: isPipelined)
    taskChannel = Channel(number: 1, rpcTimeout: options.rpcTimeout)
    freeChannels = ArraySlice(
      (2...Channel.maxNumber).map { Channel(number: $0, rpcTimeout: options.rpcTimeout) })
    Interruption.registerForKeepAlive(self)
  }

  /// The number of the session of the tasks' channel.
  package var session: Int { taskChannel.session }
  package var isOpen: Bool { login.isDone }
  /// Whether the log-in has begun, and still has time.
  package var isLoggingIn: Bool { transport.isOpen && !isOpen && !connectDeadline.hasPassed }
  /// The broker's product and version, as it reports them: "RabbitMQ 3.10.8"; empty before.
  package var serverVersion: String { login.serverVersion }

  // MARK: Closing

  /// How long to wait for the reply to a close of which nothing else depends: without it, the broker logs a warning.
  package static let defaultCloseTimeout = Duration.milliseconds(100)

  /// Closes the connection, and waits up to `timeout` for the broker's reply (`connection.close-ok`).
  ///
  /// The broker replies after it has acted on every acknowledgement, and does the same work if nobody waits. But if the
  /// socket is closed with data unread, the kernel resets the connection, and the broker may drop what it has not read
  /// yet. With `isInterruptible`, signals end the wait as they end a request.
  ///
  /// - Returns: whether the broker has replied; while it has not, a further call waits longer.
  @discardableResult
  package func close(within timeout: Duration = defaultCloseTimeout, isInterruptible: Bool = true) -> Bool {
    guard !isClosed else { return true }
    let timeout = isOpen ? timeout : .zero
    let end = Instant.after(timeout)
    let interrupt = isInterruptible ? Interruption.requestDescriptor : nil
    do throws(AMQPError) {
      if !isClosing {
        isClosing = true
        var close = unsafe amqp_connection_close_t()
        unsafe close.reply_code = UInt16(AMQP_REPLY_SUCCESS)
        try unsafe writer.appendMethod(AMQP_CONNECTION_CLOSE_METHOD, on: 0, fields: &close)
      }
      flush()
      while timeout > .zero,
        try nextEvent(by: end, operation: "close the connection", interruptedBy: interrupt) != nil
      {}
    } catch {}  // closed by the reply or by an error
    return isClosed
  }

  // MARK: Reading

  /// The next event; nil when none has arrived within `timeout`.
  ///
  /// Call it at `nextDeadline` at the latest, and before a wait on `descriptor` until it returns nil: poll(2) does not see
  /// data that was already read from the socket.
  ///
  /// - Throws: `lost`, or why the broker closed the connection, which cannot be used afterwards; `interrupted`.
  package func nextEvent(within timeout: Duration) throws(AMQPError) -> Event? {
    if let event = pendingEvents.popFirst() {
      if pendingEvents.isEmpty { pendingEvents = [] }  // frees the bodies of the events taken out
      return event
    }
    return try nextEvent(by: timeout > .zero ? .after(timeout) : .past, operation: "read from the broker")
  }

  func nextEvent(
    by deadline: Instant, operation: String, interruptedBy interrupt: Int32? = Interruption.requestDescriptor
  ) throws(AMQPError) -> Event? {
    while true {
      do throws(AMQPError) {
        while let frame = try unsafe nextFrame() {
          guard let event = try unsafe handle(frame) else {
            // The broker sends a message in one piece, and behind it what it owes us.
            if unsafe Int32(frame.frame_type) == AMQP_FRAME_BODY { resetAllTimeouts() }
            continue
          }
          taskChannel.resetResponseDeadline()
          return event
        }
        if isOpen, taskChannel.responseDeadline.hasPassed {
          throw timeoutError(operation: blockedReason == nil ? "use the channel" : AMQPError.publishOperation)
        }
        if let event = try failOverdueRequest() { return event }
      } catch {
        throw !isOpen && transport.isOpen ? loginError(from: error) : error
      }
      guard !deadline.hasPassed else { return nil }
      let events = needsWritable ? POLLIN | POLLOUT : POLLIN
      try Interruption.wait(
        for: descriptor, events: events, interruptedBy: interrupt, until: min(deadline, nextDeadline),
        operation: operation)
    }
  }

  /// Whether `nextEvent(within:)` may return an event without reading the socket.
  package var hasBufferedEvents: Bool {
    !pendingEvents.isEmpty || reader.hasBufferedInput || transport.hasBufferedInput
  }

  /// The next frame in the data that has arrived; unsent data is sent before the socket is read.
  private func nextFrame() throws(AMQPError) -> amqp_frame_t? {
    while true {
      if let frame = try unsafe reader.next() { return unsafe frame }
      flush()
      switch reader.fill(from: &transport) {
      case .transferred:
        readCount += 1
        heartbeats?.recordReceive()
      case .endOfStream:
        throw AMQPError(
          .connectionLost, operation: "read from the broker", detail: "the broker closed the connection")
      case .failed(let error): throw error
      case .wouldBlock:
        // Data from the broker is read first: it may say why the broker does not read any more.
        if let failure = writer.failure { throw failure }
        if hasMissedHeartbeats {
          throw AMQPError(
            .connectionLost, operation: "read from the broker",
            detail: "the broker sent nothing for two heartbeats")
        }
        if !isOpen, connectDeadline.hasPassed {
          throw AMQPError(.timedOut, operation: "log in", detail: "no answer in time")
        }
        return nil
      }
    }
  }

  /// Why a request has no answer; `reason` is the usual one.
  package func timeoutError(operation: String, reason: String? = nil) -> AMQPError {
    let blocked = blockedReason.map { "the broker blocks publishers: \($0)" }
    let silent = writer.isEmpty ? "no answer in time" : "the broker is not reading what workq sends"
    return AMQPError(.timedOut, operation: operation, detail: blocked ?? reason ?? silent)
  }

  /// Before the log-in is complete, a bad reply most likely means that the peer is no broker, or expects TLS.
  private func loginError(from error: AMQPError) -> AMQPError {
    var (kind, detail) = (error.kind, error.detail)
    if kind == .connectionLost, let settings = address.tls {
      // In TLS 1.3, the broker checks our certificate after our side has completed the handshake.
      if let refusal = transport.tlsHandshakeError(operation: "log in") { return refusal }
      let isNamed = settings.certificateFile != nil
      let wish =
        isNamed ? "not trust the client certificate" : "require a client certificate (see --cert and --key)"
      detail += " after the TLS handshake; the broker may \(wish)"
    }
    if [.connectionLost, .protocolViolation, .timedOut].contains(kind) { kind = .noBroker }
    return AMQPError(kind, operation: "log in", detail: detail)
  }

  // MARK: Waiting

  /// The descriptor to wait for; nil while the connection is being made and has neither a socket nor a name look-up.
  package var descriptor: Int32? { transport.descriptor }
  package var hasUnsentBytes: Bool { !writer.isEmpty || transport.hasBufferedOutput }
  package var needsWritable: Bool { transport.dialerNeedsWritable ?? hasUnsentBytes }
  package var unsentByteCount: Int { writer.unsentByteCount }

  /// When `nextEvent(within:)` must be called at the latest, or `keepAlive()` while nothing is read.
  package var nextDeadline: Instant {
    // Before the log-in, nobody can answer.
    guard isOpen else { return min(connectDeadline, transport.nextDeadline) }
    let answers = min(
      taskChannel.responseDeadline, pendingRequests.first?.channel?.responseDeadline ?? .never)
    return min(answers, heartbeats?.nextCheck ?? .never)
  }

  /// Sends heartbeats while nothing is read: answers may wait unread, so their time begins again.
  package func keepAlive() {
    flush()
    resetAllTimeouts()
  }

  /// The broker answers nothing for now; confirms have their own time.
  package func resetResponseDeadline() { taskChannel.resetResponseDeadline() }

  /// What the broker owes us is not late yet.
  private func resetAllTimeouts() {
    lastProgressAt = .now
    taskChannel.resetResponseDeadline()
    for index in pendingRequests.indices { pendingRequests[index].channel?.resetResponseDeadline() }
  }

  /// Sends what the socket accepts, and a heartbeat if one is due.
  package func flush() {
    if !hasUnsentBytes, heartbeats?.isSendDue == true { writer.appendHeartbeat() }
    guard hasUnsentBytes else { return }
    let tookSome = writer.flush(to: &transport)
    if tookSome { heartbeats?.recordSend() }
    if tookSome && hadUnsentAfterLastWrite || hasUnsentBytes && !hadUnsentAfterLastWrite {
      lastProgressAt = .now
      taskChannel.resetResponseDeadline()  // what it answers may be behind the backlog
    }
    hadUnsentAfterLastWrite = hasUnsentBytes
  }
}
