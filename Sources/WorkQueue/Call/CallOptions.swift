/// The settings of `workq call`.
package struct CallOptions {
  /// The queue of a call whose task names no queue of its own.
  let queue: String
  /// The maximum number of calls that have started and have not yet been reported in order.
  let concurrency: Int
  /// How long a call may take, from reading its record to receiving its reply.
  let timeout: Duration
  /// Whether the input is split into records.
  ///
  /// Otherwise the whole input is a single call.
  let isBatch: Bool

  package init(queue: String, concurrency: Int, timeout: Duration, isBatch: Bool) {
    self.queue = queue
    self.concurrency = concurrency
    self.timeout = timeout
    self.isBatch = isBatch
  }
}
