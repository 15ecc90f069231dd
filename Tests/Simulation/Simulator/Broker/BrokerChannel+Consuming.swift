/// The methods with which a client receives messages and settles them.
extension BrokerChannel {
  /// Handles `basic.consume`.
  func handleConsume(_ reader: inout WireReader) {
    reader.skipReserved()
    let name = reader.shortString()
    let tag = reader.shortString()
    let isNoAck = reader.flags()[1]
    let arguments = reader.table()
    if name == Broker.directReplyTo {
      replyConsumerTag = tag
      send(.consumeOk) { $0.shortString(tag) }
      return
    }
    guard !broker.isBeingDeleted(name) else {
      let detail = " - failed consuming from quorum queue '\(name)' in vhost '/': {shutdown,delete}"
      connection.close(.internalFailure(detail: broker.version < Broker.Version(4, 3) ? "" : detail))
      return
    }
    guard let queue = broker.queues[name] else {
      close(.notFound(queue: name), cause: .consume)
      return
    }
    if let error = queue.accessError(for: connection) {
      close(error, cause: .consume)
    } else if queue.brokenUntil > world.now {
      connection.close(.internalFailure())
    } else if let error = consumerArgumentError(in: arguments, for: queue) {
      close(error, cause: .consume)
    } else if consumers.contains(where: { $0.tag == tag }) {
      connection.close(BrokerError(.notAllowed, "NOT_ALLOWED - attempt to reuse consumer tag '\(tag)'"))
    } else {
      let consumer = BrokerConsumer(
        tag: tag, channel: self, queue: queue, requiresAcks: !isNoAck, prefetch: prefetch,
        priority: arguments["x-priority"].flatMap { Int($0) } ?? 0)
      consumers.append(consumer)
      connection.program.lastPollTimes[name] = nil
      if name == Broker.listOfQueues { connection.program.lastListReadTime = world.now }
      world.log("\(self) consumes \(name) as \(tag), prefetch \(prefetch)")
      forward(.consumeOk) { $0.shortString(tag) }
      queue.consume(consumer)
    }
  }

  /// Returns the error with which RabbitMQ refuses a consumer argument that the queue's type does not support.
  private func consumerArgumentError(in arguments: [String: String], for queue: BrokerQueue) -> BrokerError? {
    guard !queue.isStream else { return nil }
    let refusesTimeout = !queue.isQuorum && broker.version >= Broker.Version(4, 3)
    let unsupported = refusesTimeout ? ["x-consumer-timeout", "x-stream-offset"] : ["x-stream-offset"]
    guard let argument = unsupported.first(where: { arguments[$0] != nil }) else { return nil }
    let type = queue.isQuorum ? "rabbit_quorum_queue" : "rabbit_classic_queue"
    return BrokerError(
      .preconditionFailed,
      "PRECONDITION_FAILED - invalid arg '\(argument)' for queue '\(queue.name)' in vhost '/' of queue type \(type)"
    )
  }

  /// Handles `basic.cancel`.
  func handleCancel(consumerTag tag: String) {
    let queue = consumers.first { $0.tag == tag }?.queue
    var delay = Time.zero
    // A quorum queue first finishes the writes that it was sent earlier.
    if let queue, queue.isQuorum { delay = queue.reserveStoreTime(.zero) }
    if delay > .zero {
      world.schedule(after: delay) { [self] in finishCancel(consumerTag: tag, of: queue) }
    } else {
      finishCancel(consumerTag: tag, of: queue)
    }
  }

  private func finishCancel(consumerTag tag: String, of queue: BrokerQueue?) {
    guard state == .open else { return }
    for consumer in consumers where consumer.tag == tag { consumer.queue.remove(consumer) }
    consumers.removeAll { $0.tag == tag }
    if let queue { connection.program.lastPollTimes[queue.name] = world.now }
    world.log("\(self) cancels its consumer \(tag)")
    forward(.cancelOk) { $0.shortString(tag) }
    // Another consumer may now be the single active consumer.
    queue?.deliver()
  }

  /// Handles `basic.get`.
  func handleGet(_ reader: inout WireReader) {
    reader.skipReserved()
    let name = reader.shortString()
    guard let queue = broker.queues[name] else {
      close(.notFound(queue: name), cause: .get)
      return
    }
    if let error = queue.accessError(for: connection) {
      close(error, cause: .get)
      return
    }
    if connection.program.lastPollTimes[name] != nil { connection.program.lastPollTimes[name] = world.now }
    guard let (message, tag) = queue.get(for: self) else {
      send(.getEmpty) { $0.shortString("") }
      return
    }
    connection.send { writer in
      writer.methodFrame(.getOk, on: number) { writer in
        writer.number(tag)
        writer.number(UInt8(message.isRedelivered ? 1 : 0))
        writer.shortString(message.exchange)
        writer.shortString(message.routingKey)
        writer.number(UInt32(queue.ready.count))
      }
      message.writeContent(to: &writer, on: number, counts: queue.countHeaders(of: message))
    }
  }

  // MARK: Settling

  /// Handles `basic.ack`, `basic.nack` and `basic.reject`.
  func settle(_ tag: UInt64, isMultiple: Bool, as disposition: Disposition) {
    let coversAll = isMultiple && tag == 0
    if coversAll, broker.version >= Broker.Version(4, 3) { world.reportViolation("\(self) needs no hold") }
    func isCovered(_ delivery: UnackedDelivery) -> Bool {
      coversAll || (isMultiple ? delivery.tag <= tag : delivery.tag == tag)
    }
    let covered = unacked.filter(isCovered)
    guard !covered.isEmpty || coversAll else {
      world.reportViolation("\(self) settles the unknown delivery tag \(tag)")
      close(
        BrokerError(.preconditionFailed, "PRECONDITION_FAILED - unknown delivery tag \(tag)"), cause: .ack)
      return
    }
    unacked.removeAll(where: isCovered)
    guard transaction != nil else { return apply(disposition, to: covered) }
    transaction?.append(UncommittedSettlement(deliveries: covered, disposition: disposition))
  }

  /// Passes a settlement on to the queues of its deliveries.
  func apply(_ disposition: Disposition, to covered: [UnackedDelivery]) {
    var requeued: [UnackedDelivery] = []
    for intended in covered {
      let delivery = affectedDelivery(insteadOf: intended)
      if delivery !== intended {
        world.log("a settlement is taken for that of task \(delivery.message)")
        delivery.message.task?.allowRerun(forFaultAt: world.now, in: connection.program)
        delivery.message.task?.wasSettledByMistake = true
      }
      guard delivery.queue.holds(delivery) else { continue }
      broker.onSettle?(delivery, disposition)
      if disposition.requeues {
        requeued.append(delivery)
      } else {
        remove(delivery, as: disposition, intended: intended)
      }
    }
    scheduleRequeue(of: requeued, cause: disposition == .nackRequeue ? .nack : .reject)
  }

  /// Returns the delivery that the queue settles when the client settles `intended`; normally they are the same.
  private func affectedDelivery(insteadOf intended: UnackedDelivery) -> UnackedDelivery {
    guard let current = broker.queues[intended.queue.name]?.delivery(sameAs: intended),
      current.consumer?.channel === self
    else { return intended }
    return current
  }

  /// Removes the message of an acked or dropped delivery from its queue.
  private func remove(_ delivery: UnackedDelivery, as disposition: Disposition, intended: UnackedDelivery) {
    delivery.consumer?.unackedCount -= 1
    delivery.queue.remove(delivery)
    world.log("task \(delivery.message) is \(disposition.rawValue)")
    // A client is not to blame for removing the wrong message while it cannot know yet that its queue was deleted.
    let timeSinceCancel = world.now - (intended.queue.lastCancelTime ?? .zero)
    let mayBeUnaware = broker.isSlow || timeSinceCancel < .seconds(1)
    let isExcused = delivery.message !== intended.message && mayBeUnaware
    delivery.message.task?.recordRemoval(isExcused ? .deleted : disposition)
    delivery.queue.deliver()
  }

  /// Requeues deliveries after a delay.
  ///
  /// A quorum queue has to store the requeue first. In a classic queue, acks that arrive at the same time overtake it.
  private func scheduleRequeue(of deliveries: [UnackedDelivery], cause: BrokerQueue.RequeueCause) {
    guard let queue = deliveries.first?.queue else { return }
    let storeTime = random.nextTime(in: broker.conditions.confirmTime)
    let delay = queue.isQuorum ? queue.reserveStoreTime(storeTime) : Time.seconds(0.000_001)
    world.schedule(after: delay) {
      let stillUnacked = deliveries.filter { $0.queue.holds($0) }
      for delivery in stillUnacked {
        delivery.consumer?.unackedCount -= 1
        delivery.queue.requeue(delivery, cause: cause)
      }
      for delivery in stillUnacked { delivery.queue.deliver() }
    }
  }
}
