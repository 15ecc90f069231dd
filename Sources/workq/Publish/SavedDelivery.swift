internal import AMQP
internal import WorkQueue

/// What the key `delivery` of a record from `peek --json` means for publishing the task again.
struct SavedDelivery {
  private var routingKey: JSONValue?
  private(set) var state: ListedState?

  init(_ value: JSONValue?) {
    guard case .object(let delivery) = value else { return }
    routingKey = delivery["routing_key"]
    state = ListedState.allCases.first { delivery["state"] == .text($0.jsonName) }
  }

  /// Returns whether the task goes to a failed queue, or back to its own queue; in any other queue it is a new task.
  func keepsFailureHeaders(in queue: String) -> Bool {
    RelatedQueueNames.isFailedQueue(queue) || routingKey == .text(queue)
  }

  /// Adapts the template to a queue that is special only by the task's state, since a work queue can have such a name.
  ///
  /// - Returns: The work queue of a parked task that goes to a failed queue.
  func restore(_ template: inout TaskTemplate) -> String? {
    let queue = template.routingKey
    guard let state, template.exchange.isEmpty, keepsFailureHeaders(in: queue) else { return nil }
    if state.hasDueTime, template.declaresMissingQueue || template.delay != nil {
      template.routingKey = DelayQueue(legacyName: queue)?.name ?? queue
    }
    // A TTL would end the delay early.
    if template.delay == nil, DelayQueue(name: template.routingKey) != nil {
      template.properties.expiration = nil
    }
    guard state == .parked else { return nil }
    var task = Message(body: [], properties: template.properties)
    guard let workQueue = task.workQueue ?? RelatedQueueNames.workQueue(ofFailedQueue: queue),
      workQueue != queue, QueueName.validationError(for: workQueue) == nil
    else { return nil }
    // If the user has renamed the queue in the record, the headers name the wrong work queue.
    guard routingKey == .text(queue) || queue == RelatedQueueNames(of: workQueue).failedQueue else {
      return nil
    }
    task.recordLastDeath(in: template.properties.headers)
    template.properties = task.properties
    // No search would find a parked task in a delay queue of its failed queue.
    template.delay = nil
    return workQueue
  }
}
