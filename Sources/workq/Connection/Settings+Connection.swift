internal import AMQP
internal import SystemSupport
internal import WorkQueue

extension Settings {
  /// These settings for the requests of a shell's completion, which print nothing, and connect within a second.
  var forShellCompletion: Settings {
    var settings = self
    settings.output.isQuiet = true
    settings.output.isVerbose = false
    settings.connection.totalConnectTimeout = .seconds(1)
    return settings
  }

  /// Runs `body`, and turns an AMQP or signal error into a `Failure` that names the brokers' addresses.
  func withBrokerLocationInErrors<Value>(_ brokers: BrokerList, body: () throws -> Value) throws -> Value {
    do {
      return try body()
    } catch let error as AMQPError {
      throw Failure(error, at: brokers.locations)
    } catch let error as SignalSetupError {
      throw Failure(error, at: brokers.locations)
    }
  }

  /// Connects, beginning at the broker that this process has reached last, runs `body`, and closes the connection.
  ///
  /// After a transient error, `body` runs again on the next broker if `isRepeatable` is true. That expression is
  /// evaluated after the error, and must only be true if `body` has neither changed nor printed anything. `purpose` is
  /// the name of the subcommand, which becomes part of the connection's name at the broker. No request waits past
  /// `deadline`.
  func withConnection(
    for purpose: String, by deadline: Instant = .never, isRepeatable: @autoclosure () -> Bool = true,
    body: (inout Connection, Console) throws -> Void
  ) throws {
    let console = output.console
    let brokers = try connection.resolveBrokers(console: console)
    var options = connection.connectionOptions(for: purpose, to: brokers, console: console)
    options.deadline = deadline
    var connector = ReconnectingConnection(
      brokers: brokers, startingAt: .lastReached, options: options, retryTimeout: .zero)
    // An error from a broker that was reached says more than a later failure to connect to the other brokers.
    var lastBrokerError: AMQPError?
    try withBrokerLocationInErrors(brokers) {
      while true {
        var openConnection: Connection
        do { openConnection = try connector.open() } catch { throw lastBrokerError ?? error }
        // `body` may replace the connection. A second reference would keep the replaced connection open.
        connector.connection = nil
        console.debug("connected to \(openConnection.serverVersion) at \(openConnection.address.location)")
        do {
          try body(&openConnection, console)
          openConnection.close()
          return
        } catch let error as AMQPError where error.isTransient && isRepeatable() {
          connector.connection = openConnection
          lastBrokerError = error
          let retryDelay = connector.handleDisconnect(error)
          guard retryDelay != nil else { throw error }
          console.debug("\(error.fullDescription); trying the next broker")
        }
      }
    }
  }
}
