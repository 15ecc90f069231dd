internal import WorkQueue

/// Receives all events of a worker, including the periodic `progress` event with the worker's state.
protocol WorkerObserver {
  /// The longest acceptable time between `progress` events; they come more often if another observer needs that.
  var progressInterval: Duration { get }
  func handle(_ event: WorkerEvent)
}
