/// What the counts of `workq wait` and `publish --wait` cannot show after certain faults, whatever a client does.
extension Checks {
  /// A worker whose control queue is younger than this may be missing from the last counts of a wait.
  private static let minControlQueueAge: Time = .seconds(3)

  /// Returns the tasks of the workers that do not reply, if a consumer that the queue has forgotten masks that.
  ///
  /// A wait compares the number of consumers with the number of replies, so the two faults cancel each other out.
  private func tasksOfMaskedWorkers(in queue: BrokerQueue) -> [TaskRecord] {
    let consumers = player.broker.connections.flatMap(\.openChannels).flatMap(\.consumers)
    guard consumers.contains(where: { $0.queue === queue && $0.isForgotten }) else { return [] }
    return silentWorkers(of: queue).flatMap { worker in
      queue.unacked.values.filter { $0.program === worker }.compactMap(\.message.task)
    }
  }

  /// Returns the workers that a queue counts as consumers, and that do not get the control requests for that queue.
  func silentWorkers(of queue: BrokerQueue) -> [Program] {
    queue.reportedConsumers.map(\.channel.connection.program).filter { worker in
      let connections = player.broker.openConnections.filter { $0.program === worker && !$0.isSilent }
      return !connections.flatMap(\.openChannels).flatMap(\.consumers).map(\.queue).contains {
        $0.name.hasPrefix("\(queue.name).worker.") && world.now - $0.creationTime > Self.minControlQueueAge
      }
    }
  }

  /// Returns whether a latency spike has held up a packet of either program at some time since `time`.
  private func hasSpike(between worker: Program, and wait: Program, since time: Time) -> Bool {
    max(worker.spikeEndTime, wait.spikeEndTime) > time
  }

  /// Returns whether a retry queue may be missing from the list of queues, and no reply to a wait has implied its name.
  ///
  /// A worker lists the queue a moment after the first retry, unless it is killed or meets a latency spike. An exiting
  /// worker no longer replies, and over a slow network its record can arrive after the wait's last reading of the list. A
  /// signal at that stage makes the worker exit without the record.
  func isUnlisted(_ queue: BrokerQueue, for wait: Program) -> Bool {
    let firstRecord = player.broker.queues[Broker.listOfQueues]?.ready.first {
      String(decoding: $0.body, as: UTF8.self).contains(queue.name)
    }
    let listTime = firstRecord?.readyTime ?? .never
    guard queue.name.contains(".retry."), listTime >= wait.startTime else { return false }
    let isListedLate = firstRecord != nil && listTime > wait.lastListReadTime ?? .never
    let programs = player.programs.map(\.program)
    let knownDelays = programs.filter { wait.lastReplyTimes[ObjectIdentifier($0)] != nil }
      .map { $0.value(of: "--retry-delay") }
    return player.programs.filter { $0.program.publishedCounts[queue.name] != nil }.allSatisfy { run in
      let worker = run.program
      guard let delay = worker.value(of: "--retry-delay"), !knownDelays.contains(delay) else { return false }
      if worker.wasKilled || hasSpike(between: worker, and: wait, since: queue.creationTime) { return true }
      guard let cancelTime = worker.lastPollTimes.values.max() else { return false }
      return isListedLate || (run.signalCount > 0 && run.firstSignalTime > cancelTime)
    }
  }

  /// Returns whether the broker has delivered completions on a connection that no longer reaches its publisher.
  func hasStrandedCompletions(for publisher: Program) -> Bool {
    player.broker.connections.filter { $0.program === publisher && $0.unreachableSince != nil }
      .flatMap(\.openChannels).flatMap(\.unacked).contains(where: \.queue.holdsCompletions)
  }

  /// Returns the tasks of a queue that neither a count nor a reply has shown to a wait.
  func invisibleTasks(in queue: BrokerQueue, for wait: Program) -> [TaskRecord] {
    tasksOfMaskedWorkers(in: queue) + tasksOfUncountedWorkers(in: queue, for: wait)
  }

  /// Returns the tasks whose worker is no longer a consumer, and could not tell a wait about them.
  private func tasksOfUncountedWorkers(in queue: BrokerQueue, for wait: Program) -> [TaskRecord] {
    queue.unacked.values.compactMap { delivery in
      guard let connection = delivery.consumer?.channel.connection else { return nil }
      let isDelayed = hasSpike(
        between: connection.program, and: wait, since: max(delivery.deliveryTime, wait.startTime))
      let isCutOff = connection.isSilent || !connection.isOpenAtClient || isDelayed
      let isUnreachable = isCutOff || connection.program.has("--no-control")
      let isCounted = queue.reportedConsumers.contains { $0.channel.connection === connection }
      let replyTime = wait.lastReplyTimes[ObjectIdentifier(connection.program)] ?? .zero
      // A worker that replies on a new connection knows nothing of the deliveries that its old connection has lost.
      let isLostOnTheWay =
        connection.unreachableSince != nil && delivery.deliveryTime > connection.deliveredUntil
      let isUnreported = replyTime < delivery.deliveryTime || isLostOnTheWay
      return isUnreachable && !isCounted && isUnreported ? delivery.message.task : nil
    }
  }
}
