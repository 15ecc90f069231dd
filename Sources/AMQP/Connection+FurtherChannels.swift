internal import CRabbitMQ

/// Spreads the unacked deliveries of a connection over several channels.
///
/// A channel that is set aside stays open and keeps its deliveries. They can only be requeued, all at once.
extension Connection {
  /// How many further channels `channel_max` permits; a limit of the user may still make the broker close the connection.
  package var furtherChannelCount: Int { max(0, Int(login.channelMax) - Int(highestChannelNumber)) }

  /// Continues with a new task channel; the old channel must have no consumer, and await no response.
  package func setAsideTaskChannel() {
    assert(furtherChannelCount > 0, "a further channel needs a number")
    assert(
      taskChannel.responseDeadline == .never, "a response on a channel that is set aside would be ignored")
    setAsideChannelNumbers.append(taskChannel.number)
    highestChannelNumber += 1
    taskChannel = Channel(number: highestChannelNumber, rpcTimeout: options.rpcTimeout)
  }

  /// Sets the task channel aside, and sends the following queue requests on it, as long as they succeed one by one.
  ///
  /// If the connection ends during such a request, the broker requeues the channel's deliveries only after that request.
  package func setAsideTaskChannelForRequests() throws(AMQPError) {
    let channel: Channel = taskChannel
    assert(channel.responseDeadline == .never, "a response on a channel that is set aside would be ignored")
    taskChannel = try takeFreeChannel(preferring: .unopened)
    setAsideChannelNumbers.append(channel.number)
    freeChannels.insert(channel, at: freeChannels.startIndex)
  }

  /// Requeues the deliveries of the oldest channel that is set aside, by closing the channel or else by one `basic.nack`.
  package func requeueOldestSetAsideChannel(byClosing closesChannel: Bool) throws(AMQPError) {
    guard let number = setAsideChannelNumbers.popFirst() else { return }
    if closesChannel {
      try close(Channel(number: number, rpcTimeout: options.rpcTimeout))
    } else {
      // The tag 0 stands for all unacked deliveries.
      var nack = amqp_basic_nack_t(delivery_tag: 0, multiple: 1, requeue: 1)
      try unsafe writer.appendMethod(AMQP_BASIC_NACK_METHOD, on: number, fields: &nack)
    }
  }
}
