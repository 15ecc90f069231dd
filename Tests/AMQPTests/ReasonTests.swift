import TestSupport
import Testing

@testable import AMQP

/// Classifies error texts of RabbitMQ 3.10.8, 4.0.5 and 4.3.6, with names as these brokers insert them.
@Suite(.units) struct ReasonTests {
  private static let queue = "queue 'mail' in vhost '/'"

  /// Each line has a reply code, the expected kind of error, and the broker's text.
  private static let replies = """
    # Log-in.
    403 accessRefused ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details \
    see the broker logfile.
    530 accessRefused NOT_ALLOWED - vhost nope not found
    530 accessRefused NOT_ALLOWED - access to vhost '/' refused for user 'guest'
    530 connectionRefused NOT_ALLOWED - access to vhost '/' refused for user 'guest': connection limit (1) \
    is reached
    530 connectionRefused NOT_ALLOWED - access to vhost '/' refused for user 'guest': connection limit \
    cannot be queried, timeout
    530 connectionRefused NOT_ALLOWED - connection refused for user 'guest': user connection limit (1) is \
    reached
    530 connectionRefused NOT_ALLOWED - connection refused: node connection limit (1) is reached
    530 connectionRefused NOT_ALLOWED - access to vhost '/' refused for user 'guest': vhost '/' is down
    541 connectionRefused INTERNAL_ERROR - access to vhost '/' refused for user 'guest': vhost '/' is down
    # Channels.
    530 unavailable NOT_ALLOWED - number of channels opened for user 'guest' has reached the maximum \
    allowed user limit of (1)
    530 unavailable NOT_ALLOWED - number of channels opened on node 'a@b' has reached the maximum allowed \
    limit of 1
    # Permissions.
    403 accessRefused ACCESS_REFUSED - access to \(queue) refused for user 'guest'
    403 accessRefused ACCESS_REFUSED - read access to \(queue) refused for user 'guest'
    403 accessRefused ACCESS_REFUSED - configure access to \(queue) refused for user 'guest'
    403 accessRefused ACCESS_REFUSED - write access to exchange 'amq.default' in vhost '/' refused for user \
    'guest'
    # Queues that exist but are temporarily unusable.
    403 locked ACCESS_REFUSED - \(queue) in exclusive use
    405 locked RESOURCE_LOCKED - cannot obtain exclusive access to locked \(queue). It could be originally \
    declared on another connection or the exclusive property value does not match that of the original \
    declaration.
    404 unavailable NOT_FOUND - home node 'rabbit@one' of durable \(queue) is down or inaccessible
    404 unavailable NOT_FOUND - \(queue) has crashed and failed to restart
    404 unavailable NOT_FOUND - \(queue) process is stopped by supervisor
    404 unavailable NOT_FOUND - failed to perform operation on \(queue) due to timeout
    404 unavailable NOT_FOUND - failed to perform operation on \(queue): its master replica <0.1.0> may be \
    stopping or being demoted
    404 unavailable NOT_FOUND - failed to perform operation on \(queue): its leader <0.1.0> may be stopping \
    or being demoted
    406 unavailable PRECONDITION_FAILED - Queue mail in vhost / is down. The queue may be non-empty. \
    Refusing to force-delete.
    541 unavailable INTERNAL_ERROR - Cannot declare quorum \(queue) on node 'a@b' with leader on node \
    'a@b': timeout
    541 unavailable INTERNAL_ERROR - Cannot declare a queue '\(queue)' on node 'a@b': timeout
    541 unavailable INTERNAL_ERROR - Could not declare \(queue) on node 'a@b' because the metadata store \
    operation timed out
    541 unavailable INTERNAL_ERROR - Could not declare quorum \(queue) on node 'a@b' because the metadata \
    store operation timed out
    541 unavailable INTERNAL_ERROR - failed to declare \(queue) because the operation timed out
    541 unavailable INTERNAL_ERROR - failed to delete \(queue) due to a timeout
    541 unavailable INTERNAL_ERROR - The operation to delete the queue from the metadata store timed out
    541 unavailable INTERNAL_ERROR - Cannot get a message from queue 'mail': timeout
    541 unavailable INTERNAL_ERROR - \(queue) timeout occurred during consume operation
    541 unavailable INTERNAL_ERROR - timed out consuming from quorum \(queue): {timeout,x}
    541 unavailable INTERNAL_ERROR - failed consuming from quorum \(queue): noproc
    541 unavailable INTERNAL_ERROR - Stream coordinator unavailable for \(queue)
    506 unavailable RESOURCE_ERROR - out of file handles
    # Limits on queues.
    406 unavailable PRECONDITION_FAILED - cannot declare queue 'mail': queue limit in vhost '/' (0) is \
    reached
    406 unavailable PRECONDITION_FAILED - cannot declare queue 'mail': queue limit in cluster (1) is reached
    # Missing objects and failed preconditions.
    404 notFound NOT_FOUND - no \(queue)
    404 notFound NOT_FOUND - no exchange 'logs' in vhost '/'
    406 preconditionFailed PRECONDITION_FAILED - inequivalent arg 'durable' for \(queue): received 'false' \
    but current is 'true'
    406 preconditionFailed PRECONDITION_FAILED - \(queue) in use
    406 preconditionFailed PRECONDITION_FAILED - \(queue) not empty
    406 preconditionFailed PRECONDITION_FAILED - unknown delivery tag 1
    406 preconditionFailed PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout \
    value used: 1000 ms. This timeout value can be configured, see consumers doc guide to learn more
    # Oversized messages and unsupported operations.
    406 unavailable PRECONDITION_FAILED - Server low on disk space
    406 unsupported PRECONDITION_FAILED - invalid arg 'x-priority' for queue 's' in vhost '/' of queue type \
    rabbit_stream_queue
    406 tooLarge PRECONDITION_FAILED - message size 2000 is larger than configured max size 1000
    406 tooLarge PRECONDITION_FAILED - message size 600000000 is larger than max size 536870912
    405 unsupported RESOURCE_LOCKED - cannot obtain access to locked \(queue). basic.get operations are not \
    supported by quorum queues with single active consumer
    540 unsupported NOT_IMPLEMENTED - cannot delete \(queue). queue.delete operations with if-empty flag \
    set are not supported by quorum queues
    541 unsupported INTERNAL_ERROR - Feature `transient_nonexcl_queues` is deprecated. By default, this \
    feature is not permitted anymore. The feature will be removed from a future major RabbitMQ version, \
    regardless of the configuration
    541 unsupported INTERNAL_ERROR - Cannot declare a queue '\(queue)' of type 'quorum' on node 'a@b': the \
    corresponding feature flag is disabled
    # Errors that only close the connection.
    530 connectionLost NOT_ALLOWED - attempt to reuse consumer tag 'workq'
    541 connectionLost INTERNAL_ERROR
    320 connectionLost CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'
    320 connectionLost CONNECTION_FORCED - vhost '/' is down
    """

  /// Replies in which the name of a queue or a virtual host contains the text of another error.
  private static let misleading = """
    404 notFound NOT_FOUND - no queue 'home node 'x' has crashed and failed to restart' in vhost '/'
    404 notFound NOT_FOUND - no queue 'x is down' in vhost '/ has crashed and failed to restart
    403 accessRefused ACCESS_REFUSED - access to queue 'in exclusive use' in vhost '/' refused for user 'u'
    406 preconditionFailed PRECONDITION_FAILED - inequivalent arg 'x' for queue 'message size 5' in vhost \
    '/': received '1' but current is '2'
    """

  @Test(arguments: [
    (541, "INTERNAL_ERROR", true),
    (541, "INTERNAL_ERROR - failed consuming from quorum \(queue): noproc", true),
    (404, "NOT_FOUND - home node 'rabbit@one' of durable \(queue) is down or inaccessible", true),
    (404, "NOT_FOUND - no \(queue)", false),
    (403, "ACCESS_REFUSED - access to queue 'noproc' refused", false),
    (541, "INTERNAL_ERROR - Stream coordinator unavailable for \(queue)", false),
  ])
  func `recognises the errors of a queue that may be starting`(code: UInt16, text: String, isStarting: Bool) {
    let error = AMQPError(replyCode: code, replyText: text, operation: "test")
    #expect(error.mayBeCausedByStartingQueue == isStarting)
  }

  @Test(arguments: (replies + "\n" + misleading).split(separator: "\n").filter { !$0.hasPrefix("#") })
  func `maps the broker's reply code and text to the kind of error`(line: Substring) throws {
    let parts = line.split(separator: " ", maxSplits: 2).map { String($0) }
    let error = AMQPError(replyCode: try #require(UInt16(parts[0])), replyText: parts[2], operation: "test")
    #expect("\(error.kind)" == parts[1])
    let isMissing = parts[2].hasPrefix("NOT_FOUND - no queue ")
    #expect(
      error
        == AMQPError(error.kind, operation: "test", detail: isMissing ? "there is no such queue" : parts[2]))
  }

  /// Shortens a text to 255 bytes, as RabbitMQ does.
  private static func shortened(_ text: String) -> String {
    text.utf8.count > 255 ? String(decoding: text.utf8.prefix(252), as: UTF8.self) + "..." : text
  }

  /// The text about a disabled feature flag is left out, because only its end distinguishes it from other texts.
  @Test(
    arguments: replies.split(separator: "\n").filter { $0.contains("'mail'") && !$0.hasSuffix("is disabled") }
  )
  func `understands the text about a queue with a long name, which the broker shortens`(line: Substring)
    throws
  {
    let parts = line.split(separator: " ", maxSplits: 2).map { String($0) }
    let code = try #require(UInt16(parts[0]))
    let unshortenedReason = AMQPError(replyCode: code, replyText: parts[2], operation: "test").reason
    // These lengths leave much, little or nothing of the text after the name.
    for length in [100, 180, 255] {
      let text = parts[2].replacing("'mail'", with: "'\(String(repeating: "m", count: length))'")
      let error = AMQPError(replyCode: code, replyText: Self.shortened(text), operation: "test")
      #expect("\(error.kind)" == parts[1], "\(text)")
      let reason = error.reason
      if case .mismatch(let mismatch) = reason {
        #expect(mismatch.property == "durable")
        #expect(mismatch.currentValue == nil || reason == unshortenedReason)
      } else {
        #expect(reason == unshortenedReason, "\(text)")
      }
    }
  }

  @Test(
    arguments: [
      (
        "NOT_ALLOWED - number of channels opened (3) has reached the negotiated channel_max (2)",
        .channelLimit
      ),
      ("PRECONDITION_FAILED - message size 2000 is larger than configured max size 1000", .messageSizeLimit),
      ("INTERNAL_ERROR - Feature `f` is deprecated.", .deprecatedFeature),
      ("PRECONDITION_FAILED - invalid arg 'x-max-age' for queue 'q'", .invalidProperty("x-max-age")),
      ("INTERNAL_ERROR", .internalError), ("PRECONDITION_FAILED - unknown delivery tag 77", nil), ("", nil),
      ("no 'invalid arg 'x-max-age'", nil),
    ] as [(String, AMQPError.Reason?)])
  func `reads from a text what the kind of error does not say`(text: String, reason: AMQPError.Reason?) {
    #expect(AMQPError(.accessRefused, operation: "test", detail: text).reason == reason)
  }

  @Test func `a failure to reach any broker of a list is transient when that of one broker is`() throws {
    let addresses = try Address.parseList("amqp://127.0.0.1:1,amqps://127.0.0.1:1?cacertfile=/nowhere")
    let errors = [
      AMQPError(.unreachable, operation: "connect", detail: "no answer"),
      AMQPError(.badFile, operation: "connect", detail: "no such file"),
    ]
    let error = AMQPError(combining: Array(zip(addresses, errors)).map { (address: $0, error: $1) })
    #expect(error.kind == .unreachable)
    #expect(error.isTransient)
  }
}
