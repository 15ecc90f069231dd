/// A refusal that RabbitMQ may be unable to encode, because its text has a name outside ASCII.
///
/// Instead of closing the channel with 403, 404, 405 or 406, the broker then closes the connection with a bare
/// `INTERNAL_ERROR` (`rabbit_binary_generator:amqp_exception_explanation`; `NonASCIINameTests`).
///
/// - Up to 4.0.4, the broker fails at any character above U+00FF.
/// - From 4.0.5 on, the broker shortens a text to 255 characters, and fails if those take more than 255 bytes.
struct UnencodableReply {
  /// The bytes of a queue's and a virtual host's names from which a long text, such as that of 405, can be too long.
  private static let minOverflowingNameLength: Int = 40

  /// The probable cause and its remedy, as a phrase that follows "because".
  let cause: String

  /// Fails if this version can encode its replies about the queue.
  init?(aboutQueue queue: String, in vhost: String, on version: BrokerVersion) {
    let usesUTF8: Bool = version.encodesRepliesAsUTF8
    if usesUTF8, queue.utf8.count + vhost.utf8.count < Self.minOverflowingNameLength { return nil }
    let lastSafeScalar: Unicode.Scalar = usesUTF8 ? "\u{7f}" : "\u{ff}"
    func isUnsafe(_ name: String) -> Bool { name.unicodeScalars.contains { $0 > lastSafeScalar } }

    let subject: String
    if version.decodesQueueInReplies, isUnsafe(queue) {
      subject = "the queue '\(queue)'"
    } else if version.decodesVirtualHostInReplies, isUnsafe(vhost) {
      subject = "the virtual host '\(vhost)'"
    } else {
      return nil
    }
    let remedy: String = usesUTF8 ? "use an ASCII name" : "use an ASCII name, or RabbitMQ 4.0.5 or later"
    cause = "RabbitMQ cannot encode a reply that names \(subject) (\(remedy))"
  }
}

extension Connection {
  /// Runs a probe that provokes a refusal about a queue, and passes it the connection to use.
  ///
  /// An `UnencodableReply` would close this connection, and so release its locks. So if the name may cause such a reply, the
  /// probe gets a connection of its own, unless a limit on connections rules that out.
  package func probe<Result>(
    aboutQueue queue: String, _ body: (Connection) throws(AMQPError) -> Result
  ) throws(AMQPError) -> Result {
    guard let version = brokerVersion,
      UnencodableReply(aboutQueue: queue, in: address.vhost, on: version) != nil
    else { return try body(self) }
    let spare: Connection
    do throws(AMQPError) {
      spare = try openAnother()
    } catch {
      guard error.kind == .connectionRefused else { throw error }
      return try body(self)
    }
    defer { spare.close() }
    return try body(spare)
  }

  /// Returns whether an error of `probe(aboutQueue:_:)` only means that the name hides the answer.
  package func survivedUnencodableReply(_ error: AMQPError) -> Bool { error.mayBeCausedByName && !isClosed }
}
