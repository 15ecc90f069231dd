/// The rule for keepers, which ack tasks that other workers have run.
extension Checks {
  /// Finds the run or the copy that allows a worker's ack, and reports an ack for which there is none.
  ///
  /// Each run and each copy allows one ack. Another worker's run counts only if it has succeeded and its output is
  /// confirmed; after a failure, the confirmed copy counts.
  func attributeAck(of delivery: UnackedDelivery) {
    guard let worker = delivery.program, worker.isWorker, !worker.simulatesWork, !worker.has("--no-ack"),
      let task = delivery.message.task, !task.wasSettledByMistake
    else { return }
    let endedRuns = task.runs.filter { $0.result != nil && !$0.isAcked }
    let ownRun = endedRuns.last { $0.program === worker }
    if let index = task.confirmedCopies.lastIndex(where: { $0.publisher === worker }) {
      let copy = task.confirmedCopies.remove(at: index)
      // A copy after a failed run is that run's retry, and one ack ends both. Other copies replace other deliveries.
      if let ownRun, !ownRun.isCertainSuccess, ownRun.endTime <= copy.arrivalTime { ownRun.isAcked = true }
    } else if let ownRun {
      ownRun.isAcked = true
    } else if let run = endedRuns.last(where: {
      $0.result == .succeeded && isOutputConfirmed(of: task, after: $0)
    }) {
      run.isAcked = true
    } else if let index = task.confirmedCopies.lastIndex(where: { isCopier($0.publisher, of: task) }) {
      task.confirmedCopies.remove(at: index)
    } else {
      world.reportViolation("\(worker.name) acks task \(task.id), for which no run has been completed")
    }
  }

  private func isOutputConfirmed(of task: TaskRecord, after run: TaskRun) -> Bool {
    guard run.program.publishesTasks else { return true }
    return task.successor?.confirmedCopies.contains { $0.publisher === run.program } == true
  }

  /// Returns whether a program publishes copies of a task, as opposed to the task itself.
  private func isCopier(_ program: Program, of task: TaskRecord) -> Bool {
    program.isWorker && (task.predecessor == nil || !program.publishesTasks)
  }
}
