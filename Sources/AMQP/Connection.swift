internal import CRabbitMQ
internal import Glibc
package import SystemSupport

/// A connection to a broker, with one channel for tasks and further channels for queue requests.
///
/// 1. `init` begins to connect, and `nextEvent(within:)` continues. The first event is `opened`.
/// 2. Each request gets one response, as an event. The end of the connection is thrown as an error, and ends all
///    pending requests.
/// 3. Sending never blocks. No call waits past its deadline, or after `Interruption` has ended its wait.
/// 4. When the connection ends, also by deinitialization, the broker requeues its unacked tasks.
package final class Connection {
  package struct Options {
    /// The name that the broker shows for this connection.
    package var name: String = "workq"
    /// The time limit of one attempt to connect, from the name look-up to the end of the log-in.
    package var connectTimeout: Duration = .seconds(5)
    /// The heartbeat interval that workq asks for, or zero to turn heartbeats off.
    ///
    /// If the broker asks for a shorter interval, the broker's interval is used.
    package var heartbeat: Duration = .seconds(30)
    /// How long the broker may be silent while a synchronous method awaits its response.
    package var rpcTimeout: Duration = .seconds(30)
    /// The time limit of the whole command, at which every call that waits for the broker throws `timedOut`.
    package var deadline: Instant = .never
    /// Whether the users of the connection may declare and read streams, which some hosted brokers do not support.
    package var usesStreams: Bool = true
    /// Receives the lines for `--verbose`.
    package var logVerbose: (String) -> Void = { _ in }
    /// Returns an address with its current credentials, for each new connection.
    ///
    /// Further connections are opened to the address of an earlier one, whose password may have changed since.
    package var refreshLogin: (Address) -> Address = { $0 }
    /// Supplies the credentials in place of `refreshLogin`, and other credentials after a refusal.
    package var loginCache: LoginCache?
    /// Receives the address of each connection whose log-in is complete.
    package var didLogIn: (Address) -> Void = { _ in }

    package init() {}
  }

  /// RabbitMQ's default for the maximum size of a frame, in bytes.
  static let defaultFrameMax: Int = 131_072
  /// The number of free channels that concurrent requests and the listener must leave, because the task channel may
  /// have to be replaced meanwhile.
  private static let reservedChannelCount: Int = 2

  /// The version of rabbitmq-c.
  package static var libraryVersion: String { unsafe String(cString: amqp_version()) }

  /// The address that the connection was opened to, whose credentials the options may have replaced.
  package let address: Address
  /// `address`, pinned to the IP address that has accepted the connection.
  ///
  /// A further connection to the same broker needs this, because the host's name may later resolve to another broker.
  package var pinnedAddress: Address {
    var address = address
    address.pinnedEndpoint = transport.endpoint
    return address
  }
  package let options: Options
  private var connectDeadline: Instant
  private var transport: Transport
  private var reader: FrameReader = FrameReader()
  var login: Login
  /// The logins from `Options.loginCache` that the broker has refused, of which none is tried twice.
  private var refusedLogins: [Address] = []
  var writer: FrameWriter = FrameWriter()
  /// The heartbeat timers, or nil before the log-in is complete and if heartbeats are off.
  var heartbeats: Heartbeats?
  /// The latest time at which the connection made progress, from which callers count their timeouts.
  ///
  /// It is set when a step of the log-in is complete, when a backlog of unsent bytes begins, when the transport accepts
  /// a part of that backlog, when the broker stops blocking publishers, and by `resetAllTimeouts()`.
  package internal(set) var lastProgressAt: Instant = .now
  private var hadUnsentAfterLastWrite: Bool = false
  /// The number of reads that have returned data.
  ///
  /// While this number stays the same, the broker has sent nothing.
  package private(set) var readCount: Int = 0
  /// Whether the broker has sent nothing for two heartbeat intervals.
  package var hasMissedHeartbeats: Bool { heartbeats?.hasTimedOut == true }
  /// An estimate of the time that an immediate response takes, measured in the last step of the log-in.
  ///
  /// After a pipelined log-in, the estimate is about zero.
  package internal(set) var roundTripTime: Duration = .zero
  /// Why the broker blocks publishers, or nil while it does not.
  package internal(set) var blockedReason: String?
  /// Whether `connection.close` was sent.
  package private(set) var isClosing: Bool = false
  /// Whether `connection.close-ok` has arrived.
  package internal(set) var isClosed: Bool = false
  var taskChannel: Channel
  /// The channel of `listen(on:)`.
  var listenerChannel: Channel?
  /// The numbers of the former task channels that are still open; see `setAsideTaskChannel()`.
  var setAsideChannelNumbers: ArraySlice<amqp_channel_t> = []
  /// The highest number that a task channel may have had so far.
  var highestChannelNumber: amqp_channel_t = Channel.maxNumber
  /// The channels that are not in use.
  ///
  /// The open channels come first, for the next queue requests. The unopened channels follow, in the order in which
  /// their numbers became free.
  var freeChannels: ArraySlice<Channel>
  /// Whether a channel is free to replace the task channel.
  ///
  /// The number of a closed channel is not free until the broker has sent `channel.close-ok`.
  package var hasFreeChannel: Bool { !freeChannels.isEmpty }
  /// Whether a channel can be taken without using the reserved channels.
  var hasSpareChannel: Bool { freeChannels.count > Self.reservedChannelCount }
  /// The queue requests that have no response yet, oldest first.
  var pendingRequests: [PendingRequest] = []
  var pool: MemoryPool = MemoryPool()
  /// The events that have arrived while a blocking request waited for its response.
  var pendingEvents: ArraySlice<Event> = []

  // MARK: Opening

  /// Connects to one broker, and waits until the log-in is complete.
  package static func open(to address: Address, options: Options) throws(AMQPError) -> Connection {
    let connection = try Connection(to: address, options: options)
    try connection.waitUntilOpen()
    return connection
  }

  /// Opens a further connection with this connection's address and options; this connection may have ended.
  package func openAnother() throws(AMQPError) -> Connection { try .open(to: address, options: options) }

  /// Waits until the log-in is complete; the first signal ends the wait with `interrupted`.
  package func waitUntilOpen() throws(AMQPError) {
    while !isOpen {
      _ = try nextEvent(by: .never, operation: "connect", interruptedBy: Interruption.connectDescriptor)
    }
  }

  /// Starts to connect and to log in, which `nextEvent(within:)` continues.
  ///
  /// With `isPipelined`, the log-in is sent without waiting for the broker's responses, and the first messages follow
  /// in the same write, so that everything takes one round trip. If such an attempt fails, an attempt without
  /// pipelining gives a more precise error.
  ///
  /// - Throws: `tls` or `badFile`.
  package convenience init(
    to address: Address, options: Options, isPipelined: Bool = false
  ) throws(AMQPError) {
    let deadline = Instant.after(address.connectTimeout ?? options.connectTimeout)
    var currentAddress = options.loginCache?.currentLogin(for: address) ?? options.refreshLogin(address)
    let transport = try Self.dial(&currentAddress, loginCache: options.loginCache, by: deadline)
    self.init(
      to: address, options: options, transport: transport, connectDeadline: deadline,
      login: Login(to: currentAddress, options: options, isPipelined: isPipelined))
    try login.begin(using: &writer)
    flush()
  }

  /// Begins to connect; if the certificates of a cached login are no longer usable, `address` gets another login.
  private static func dial(
    _ address: inout Address, loginCache: LoginCache?, by deadline: Instant
  ) throws(AMQPError) -> Transport {
    do throws(AMQPError) {
      return try Transport(to: address, by: deadline)
    } catch {
      guard let loginCache else { throw error }
      let hasOtherLogin = loginCache.selectOtherLogin(for: address, refusedLogins: [address])
      guard hasOtherLogin else { throw error }
      address = loginCache.currentLogin(for: address)
      return try Transport(to: address, by: deadline)
    }
  }

  /// Has `Options.loginCache` select other credentials if the log-in has failed because of the current credentials.
  ///
  /// - Returns: Whether the cache has credentials that this connection has not tried.
  package func selectOtherLogin(after error: AMQPError) -> Bool {
    guard let cache = options.loginCache, !isOpen, [.accessRefused, .tls].contains(error.kind) else {
      return false
    }
    refusedLogins.append(login.address)
    return cache.selectOtherLogin(for: address, refusedLogins: refusedLogins)
  }

  /// Begins the log-in anew with other credentials, or throws `error` if there are none.
  ///
  /// A pipelined log-in is left to the owner, because the owner must send its first messages again.
  private func restartLogin(after error: AMQPError) throws(AMQPError) {
    assert(!isOpen, "an open connection has state that a new socket would lack")
    guard let cache = options.loginCache, !login.isPipelined, !isClosing else { throw error }
    let hasOtherLogin = selectOtherLogin(after: error)
    guard hasOtherLogin else { throw error }
    let currentAddress = cache.currentLogin(for: address)
    connectDeadline = .after(address.connectTimeout ?? options.connectTimeout)
    transport = try Transport(to: currentAddress, by: connectDeadline)
    reader = FrameReader()
    writer = FrameWriter()
    login = Login(to: currentAddress, options: options, isPipelined: false)
    try login.begin(using: &writer)
    flush()
  }

  /// Sets the stored properties.
  ///
  /// This initializer must not throw, because the optimizer would then release noncopyable properties that are not set
  /// yet.
  private init(
    to address: Address, options: Options, transport: consuming Transport, connectDeadline: Instant,
    login: consuming Login
  ) {
    self.address = address
    self.options = options
    self.connectDeadline = connectDeadline
    self.transport = transport
    self.login = login
    taskChannel = Channel(number: 1, rpcTimeout: options.rpcTimeout)
    freeChannels = ArraySlice(
      (2...Channel.maxNumber).map { Channel(number: $0, rpcTimeout: options.rpcTimeout) })
    Interruption.registerForKeepAlive(self)
  }

  deinit { Interruption.unregisterForKeepAlive(ObjectIdentifier(self)) }

  /// The number of the task channel's current session.
  package var session: Int { taskChannel.session }
  /// Whether the log-in is complete.
  package var isOpen: Bool { login.isDone }
  /// Whether the transport is connected, and the log-in is neither complete nor overdue.
  package var isLoggingIn: Bool { transport.isOpen && !isOpen && !connectDeadline.hasPassed }
  /// The product and version that the broker reports, such as "RabbitMQ 3.10.8"; empty until `connection.start`
  /// arrives.
  package var serverVersion: String { login.serverVersion }
  /// The version of RabbitMQ, or nil for another broker, and until `connection.start` arrives.
  package var brokerVersion: BrokerVersion? { BrokerVersion(serverVersion: serverVersion) }

  // MARK: Closing

  /// How long to wait for `connection.close-ok` when nothing depends on it.
  ///
  /// workq waits at all because the broker otherwise logs a warning.
  package static let defaultCloseTimeout: Duration = .milliseconds(100)

  /// Sends `connection.close`, and waits up to `timeout` for `connection.close-ok`.
  ///
  /// The broker responds after it has processed every ack, and it also processes them if the client does not wait. But
  /// if the socket is closed with unread data, the kernel resets the connection, and the broker may drop what it has
  /// not read yet. With `isInterruptible`, a signal that interrupts requests also ends this wait.
  ///
  /// - Returns: Whether the broker has responded. If it has not, a further call continues to wait.
  @discardableResult
  package func close(within timeout: Duration = defaultCloseTimeout, isInterruptible: Bool = true) -> Bool {
    guard !isClosed else { return true }
    let timeout = isOpen ? timeout : .zero
    let deadline = Instant.after(timeout)
    let interrupt = isInterruptible ? Interruption.requestDescriptor : nil
    do throws(AMQPError) {
      if !isClosing {
        isClosing = true
        var close = unsafe amqp_connection_close_t()
        unsafe close.reply_code = UInt16(AMQP_REPLY_SUCCESS)
        try unsafe writer.appendMethod(AMQP_CONNECTION_CLOSE_METHOD, on: 0, fields: &close)
      }
      flush()
      while timeout > .zero {
        let event = try nextEvent(by: deadline, operation: "close the connection", interruptedBy: interrupt)
        if event == nil { break }
      }
    } catch {
      // `connection.close-ok` is thrown like any other end of the connection, and `isClosed` tells the two apart.
    }
    return isClosed
  }

  // MARK: Reading

  /// Returns the next event, or nil if none has arrived within `timeout`.
  ///
  /// Call this method at `nextDeadline` at the latest. Before waiting on `descriptor`, call it until it returns nil,
  /// because poll(2) does not see data that was already read from the socket.
  ///
  /// - Throws: `interrupted`; or `connectionLost` or the broker's reason for closing the connection, after which the
  ///   connection cannot be used.
  package func nextEvent(within timeout: Duration) throws(AMQPError) -> Event? {
    if let event = pendingEvents.popFirst() {
      // A slice keeps its removed elements alive, so it is replaced to free their message bodies.
      if pendingEvents.isEmpty { pendingEvents = [] }
      return event
    }
    return try nextEvent(by: timeout > .zero ? .after(timeout) : .past, operation: "read from the broker")
  }

  /// Reads and handles frames until one of them completes an event, or returns nil at `deadline`.
  ///
  /// Unlike `nextEvent(within:)`, this method does not return the events in `pendingEvents`.
  func nextEvent(
    by deadline: Instant, operation: String, interruptedBy interrupt: Int32? = Interruption.requestDescriptor
  ) throws(AMQPError) -> Event? {
    while true {
      do throws(AMQPError) {
        while let frame = try unsafe nextFrame() {
          guard let event = try unsafe handle(frame) else {
            // The broker sends all frames of a message in a row, so pending responses wait behind a large body. They
            // are not late while that body is still arriving.
            if unsafe Int32(frame.frame_type) == AMQP_FRAME_BODY { resetAllTimeouts() }
            continue
          }
          taskChannel.resetResponseDeadline()
          if let cache = options.loginCache, event.showsMissingPermission {
            cache.handleRefusal(at: address)
          }
          return event
        }
        if isOpen, taskChannel.responseDeadline.hasPassed {
          throw timeoutError(operation: blockedReason == nil ? "use the channel" : AMQPError.publishOperation)
        }
        if let event = try failOverdueRequest() { return event }
      } catch {
        guard !isOpen else { throw error }
        if error.kind == .connectionRefused { options.loginCache?.handleRefusal(at: address) }
        try restartLogin(after: transport.isOpen ? loginError(from: error) : error)
        continue
      }
      guard !deadline.hasPassed else { return nil }
      guard !options.deadline.hasPassed else { throw timeoutError(operation: operation) }
      let events = needsWritable ? POLLIN | POLLOUT : POLLIN
      try Interruption.wait(
        for: descriptor, events: events, interruptedBy: interrupt,
        until: min(deadline, nextDeadline, options.deadline), operation: operation)
    }
  }

  /// Whether `nextEvent(within:)` may return an event without reading the socket.
  package var hasBufferedEvents: Bool {
    !pendingEvents.isEmpty || reader.hasBufferedInput || transport.hasBufferedInput
  }

  /// Returns the next frame that has arrived, without waiting; unsent bytes are flushed before the socket is read.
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
        // A failed write is reported only after all input is read, because the input may say why the broker has stopped
        // reading.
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

  /// Returns the error for an overdue response; `reason` is its detail unless the broker blocks publishers.
  package func timeoutError(operation: String, reason: String? = nil) -> AMQPError {
    let blockedDetail = blockedReason.map { "the broker blocks publishers: \($0)" }
    let defaultDetail = writer.isEmpty ? "no answer in time" : "the broker is not reading what workq sends"
    return AMQPError(.timedOut, operation: operation, detail: blockedDetail ?? reason ?? defaultDetail)
  }

  /// Reinterprets an error that has occurred during the log-in.
  ///
  /// At that stage, a missing or malformed response most likely means that the peer is not a broker, or expects TLS.
  private func loginError(from error: AMQPError) -> AMQPError {
    var kind = error.kind
    var detail = error.detail
    if kind == .connectionLost, let settings = address.tls {
      // In TLS 1.3, the broker checks the client's certificate only after the client has completed the handshake.
      if let tlsError = transport.tlsHandshakeError(operation: "log in") { return tlsError }
      let hasCertificate = settings.certificateFile != nil
      let guess =
        hasCertificate
        ? "not trust the client certificate" : "require a client certificate (see --cert and --key)"
      detail += " after the TLS handshake; the broker may \(guess)"
    }
    if error.blamesCredentials, let note = login.noteOnRefusedUser {
      if detail.hasSuffix(".") { detail.removeLast() }
      detail += "; \(note)"
    }
    if [.connectionLost, .protocolViolation, .timedOut].contains(kind) { kind = .noBroker }
    return AMQPError(kind, operation: "log in", detail: detail)
  }

  // MARK: Waiting

  /// The descriptor to wait for, or nil while an attempt to connect has neither a socket nor a name look-up.
  package var descriptor: Int32? { transport.descriptor }
  package var hasUnsentBytes: Bool { !writer.isEmpty || transport.hasBufferedOutput }
  /// Whether the caller must also wait for `descriptor` to become writable.
  package var needsWritable: Bool { transport.isOpen ? hasUnsentBytes : transport.dialerNeedsWritable }
  package var unsentByteCount: Int { writer.unsentByteCount }

  /// The latest time at which to call `nextEvent(within:)`, or `keepAlive()` if the caller is not reading events.
  package var nextDeadline: Instant {
    // Responses cannot be overdue before the log-in is complete.
    guard isOpen else { return min(connectDeadline, transport.nextDeadline) }
    let responseDeadline = min(
      taskChannel.responseDeadline, pendingRequests.first?.channel?.responseDeadline ?? .never)
    return min(responseDeadline, heartbeats?.nextCheck ?? .never)
  }

  /// Sends a heartbeat if one is due, for a caller that is not reading events.
  ///
  /// This also restarts all timeouts, because responses may be waiting unread in the socket.
  package func keepAlive() {
    flush()
    resetAllTimeouts()
  }

  /// Restarts only the timeout for responses on the task channel, for use while the broker blocks the connection.
  ///
  /// Unlike `keepAlive()`, this leaves `lastProgressAt` alone, from which the timeout for confirms is counted.
  package func resetResponseDeadline() { taskChannel.resetResponseDeadline() }

  /// Restarts the timeouts of all pending responses, and records progress.
  private func resetAllTimeouts() {
    lastProgressAt = .now
    taskChannel.resetResponseDeadline()
    for index in pendingRequests.indices { pendingRequests[index].channel?.resetResponseDeadline() }
  }

  /// Sends as many unsent bytes as the socket accepts, or a heartbeat if there are none and a heartbeat is due.
  package func flush() {
    if !hasUnsentBytes {
      guard heartbeats?.isSendDue == true else { return }
      writer.appendHeartbeat()
    }
    let didSend = writer.flush(to: &transport) == .progressed
    if didSend { heartbeats?.recordSend() }
    let hasBacklog = hasUnsentBytes
    let didBacklogAdvanceOrBegin = hadUnsentAfterLastWrite ? didSend : hasBacklog
    if didBacklogAdvanceOrBegin {
      lastProgressAt = .now
      // The request that awaits a response may itself still be in the backlog.
      taskChannel.resetResponseDeadline()
    }
    hadUnsentAfterLastWrite = hasBacklog
  }
}
