internal import AMQP

extension Queue {
  /// Returns the declaration of an exclusive queue with a random name that the workers of `workQueue` may use.
  static func makeExclusive(forWorkQueue workQueue: String) -> Queue {
    exclusive(named: RelatedQueueNames(of: workQueue).makeRandomName())
  }

  /// Returns the declaration of a queue that only one connection can own, and that ends with that connection.
  static func exclusive(named name: String) -> Queue {
    // The type is explicit because the virtual host may have another default type.
    var queue = Queue(name: name, type: .classic)
    queue.isDurable = false
    queue.isExclusive = true
    return queue
  }
}
