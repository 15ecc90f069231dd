internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// What the tasks of one publish have in common.
struct TaskTemplate {
  var properties: Message.Properties
  var exchange = ""
  var routingKey: String
  var delay: Duration?
  /// The queue in which workers say how the tasks end; nil when nobody waits.
  var completionQueue: String?

  /// Why the destination is invalid; nil when it is valid.
  var destinationError: String? {
    if exchange.isEmpty, let objection = QueueName.validationError(for: routingKey) { return objection }
    guard let delay, delay.milliseconds > 0 else { return nil }
    guard exchange.isEmpty else { return "it has a delay and an exchange, but a delayed task needs a queue" }
    let name = DelayQueue.delay(of: routingKey, by: delay, in: ISOWeek(secondsSince1970: time(nil))).name
    return name.utf8.count > 255 ? "the queue's name is too long for a delay: '\(name)'" : nil
  }

  /// A task with this body, with an id and a timestamp if it has none.
  func makeEnvelope(body: [UInt8], messageIDs ids: inout MessageIDGenerator) -> Envelope {
    var properties = properties
    if properties.messageID == nil { properties.messageID = ids.next() }
    if properties.timestamp == nil { properties.timestamp = UInt64(time(nil)) }
    let delay = delay.flatMap { $0.milliseconds > 0 ? $0 : nil }
    // RabbitMQ removes the TTL when the delay ends; a shorter one would end the delay.
    if let delay, let expiration = properties.expiration.flatMap({ Int64($0) }),
      expiration < delay.milliseconds
    {
      properties.expiration = nil
    }
    return Envelope(
      Message(body: body, properties: properties), exchange: exchange, routingKey: routingKey, delay: delay)
  }
}

extension TaskTemplate {
  /// The template by the options, the environment's trace and the queue.
  init(settings publish: PublishSettings, queue: String, console: Console) throws(Failure) {
    self.init(properties: publish.properties, routingKey: queue, delay: publish.delay)
    properties.deliveryMode = properties.deliveryMode ?? .persistent
    if let exchange = publish.exchange { (self.exchange, routingKey) = (exchange, publish.routingKey ?? "") }
    if let parent = Environment[TraceContext.parentVariable] {
      if let trace = TraceContext(parent: parent, state: Environment[TraceContext.stateVariable]) {
        trace.add(to: &properties.headers)
      } else {
        console.debug("ignoring \(TraceContext.parentVariable): it does not follow W3C Trace Context")
      }
    }
    var status = ExitStatus.usage
    do throws(AMQPError) {
      try properties.checkShortStringLengths()
      status = .dataError
      try properties.checkHeadroom()
    } catch {
      throw Failure(status, message: error.detail)
    }
    if let destinationError { throw Failure(.usage, message: destinationError) }
    if let delay, case let rounded = DelayQueue.roundedDelay(delay), rounded != delay {
      console.debug("the delay is rounded up to \(rounded.formatted)")
    }
  }
}
