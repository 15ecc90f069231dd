internal import WorkQueue

extension QueueSetupEvent {
  /// Prints the event.
  ///
  /// A fallback to a classic queue is only printed with `--verbose`.
  func report(to console: Console) {
    let risk = "a task is lost if its work queue is full, missing or unavailable when its delay ends"
    switch self {
    // The creation of `task_queue` is expected, whereas any other new name may be a typing error.
    case .created(ConnectionSettings.defaultQueue, _): break
    case .created(let queue, let type):
      let isList = queue.utf8.contains(UInt8(ascii: ","))
      console.info(
        "declared the missing queue '\(queue)' (\(type?.rawValue ?? "the broker's default type"))"
          + (isList ? "; --queue accepts only one name (to add other queues, use 'work --also')" : ""))
    case .fellBackToClassic(let queue, let reason):
      console.debug(
        "cannot declare '\(queue)' as a quorum queue: \(reason); using a classic queue, so \(risk)")
    case .mayIgnoreQuorumArguments(let queue, let serverVersion):
      console.warning("\(serverVersion) may not treat '\(queue)' as a quorum queue; then \(risk)")
    }
  }
}
