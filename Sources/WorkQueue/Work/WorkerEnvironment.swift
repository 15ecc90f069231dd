internal import AMQP

/// What a worker is given when it starts, and never changes.
///
/// Every part of the worker may read this. Mutable state is not here: each part gets the owners of the state that it
/// needs through its initialiser. This is a class, because the options are large.
final class WorkerEnvironment {
  let options: Worker.Options
  let brokers: BrokerList
  let connectionOptions: Connection.Options
  /// The work queues, in the order of their priority.
  let queues: [TaskQueue]
  let timer: LoopTimer
  let report: (WorkerEvent) -> Void
  let findBackgroundSyntax: BackgroundSyntax.Finder

  init(
    options: Worker.Options, brokers: BrokerList, connectionOptions: Connection.Options,
    timer: LoopTimer = LoopTimer(), findBackgroundSyntax: @escaping BackgroundSyntax.Finder = { _ in nil },
    report: @escaping (WorkerEvent) -> Void
  ) {
    assert(!options.queues.isEmpty, "a worker has a queue")
    self.options = options
    self.brokers = brokers
    self.connectionOptions = connectionOptions
    self.timer = timer
    self.report = report
    self.findBackgroundSyntax = findBackgroundSyntax
    queues = options.queues.map { TaskQueue($0, options: options, at: brokers.addresses.first) }
  }

  /// Whether the worker has several queues (`--also`), so that `QueuePrioritizer` decides which queue may deliver.
  var hasMultipleQueues: Bool { queues.count > 1 }
}
