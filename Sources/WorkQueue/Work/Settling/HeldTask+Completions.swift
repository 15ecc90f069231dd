extension HeldTask {
  /// Returns what `publish --wait` must learn about a task that is counted under `counter`, and its completion queue.
  ///
  /// `nextQueue` is the queue of `--then`. The result is nil if nobody waits for the task, or if the task runs again.
  func completions(
    countedAs counter: TaskCounts.Counter, nextQueue: @autoclosure () -> String?
  ) -> (completions: [Completion], queue: String)? {
    guard let (number, queue) = Completion.waiter(in: delivery.message.properties.headers) else { return nil }
    let completions: [Completion]
    switch counter {
    case .done:
      completions = completionsOfSuccess(taskNumber: number, nextQueue: nextQueue())
    case .parked, .postponed:
      // A task is reported when it has failed for good, because a full failed queue may never have room.
      guard delivery.postponementCount == 0 else { return nil }
      completions = [completionOfFailure(taskNumber: number, status: .parked)]
    case .dropped:
      completions = [completionOfFailure(taskNumber: number, status: .dropped)]
    case .retried, .requeued, .released, .unpublishable, .orphaned, .publishAbandoned, .uncounted:
      return nil
    }
    return (completions, queue)
  }

  private func completionOfFailure(taskNumber: Int, status: Completion.Status) -> Completion {
    let excerpt = BodyExcerpt.make(
      of: delivery.message.body, maxBytesPerEnd: Completion.maxExcerptBytesPerEnd)
    return Completion(
      taskNumber: taskNumber, status: status, reason: result?.failureReason ?? "", bodyExcerpt: excerpt)
  }

  private func completionsOfSuccess(taskNumber: Int, nextQueue: String?) -> [Completion] {
    let done = Completion(taskNumber: taskNumber, status: .done)
    guard let nextQueue else { return [done] }
    if forwardsWaiterHeader {
      return [Completion(taskNumber: taskNumber, status: .forwarded, reason: nextQueue)]
    }
    // The queue's name needs a line of its own, because a publisher prints the reason of `done` as an error.
    return [Completion(taskNumber: taskNumber, status: .batched, reason: nextQueue), done]
  }
}
