internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The properties and the destination that all tasks of one command share, unless a JSON record overrides them.
struct TaskTemplate {
  var properties: Message.Properties
  /// The exchange, whose name is empty for the default exchange, which routes to the queue named by `routingKey`.
  var exchange: String = ""
  var routingKey: String
  var delay: Duration?
  /// The queue to which workers publish the tasks' completions, or nil without `--wait`.
  var completionQueue: String?
  var declaresMissingQueue: Bool = true

  /// The reason why the destination is invalid, or nil if it is valid.
  var destinationError: String? {
    if exchange.isEmpty, let reason = QueueName.validationError(for: routingKey) { return reason }
    guard let delay, delay.milliseconds > 0 else { return nil }
    guard exchange.isEmpty else { return "it has a delay and an exchange, but a delayed task needs a queue" }
    let name = DelayQueue.delay(of: routingKey, by: delay, in: ISOWeek(secondsSince1970: time(nil))).name
    return name.utf8.count > ShortString.maxLength
      ? "the queue's name is too long for a delay: '\(name)'" : nil
  }

  /// Lets a given delay, even of zero, replace that of a retry or delay queue, by publishing to its work queue.
  mutating func replaceDelayOfQueue() {
    guard delay != nil, exchange.isEmpty, let queue = DelayQueue(name: routingKey) else { return }
    routingKey = queue.workQueue
  }

  /// Makes a task with this body, and gives it a new message id and a timestamp unless the template has them.
  func makeEnvelope(body: [UInt8], messageIDs: inout MessageIDGenerator) -> Envelope {
    var properties = properties
    if properties.messageID == nil { properties.messageID = messageIDs.next() }
    if properties.timestamp == nil { properties.timestamp = UInt64(time(nil)) }
    let delay = delay.flatMap { $0.milliseconds > 0 ? $0 : nil }
    // An `expiration` that is shorter than the delay would make the task leave its delay queue early. A longer one has
    // no effect, because RabbitMQ removes the property when it dead-letters the task to the work queue
    // (`rabbit_dead_letter` in 3.10; `mc_amqpl:set_property` in 4.0 and 4.3).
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
  /// Makes the template from the options, the queue, and the W3C trace context in the environment.
  init(settings publish: PublishSettings, queue: String, console: Console) throws(Failure) {
    self.init(properties: publish.properties, routingKey: queue, delay: publish.delay)
    properties.deliveryMode = properties.deliveryMode ?? .persistent
    if publish.input.isCSV, properties.contentType == nil { properties.contentType = "application/json" }
    if let exchange = publish.exchange {
      self.exchange = exchange
      routingKey = publish.routingKey ?? ""
    }
    declaresMissingQueue = publish.declaresMissingQueue
    replaceDelayOfQueue()
    if let parent = Environment[TraceContext.parentVariable] {
      if let trace = TraceContext(parent: parent, state: Environment[TraceContext.stateVariable]) {
        trace.add(to: &properties.headers)
      } else {
        console.debug("ignoring \(TraceContext.parentVariable): it does not follow W3C Trace Context")
      }
    }
    do throws(AMQPError) {
      try properties.checkShortStringLengths()
    } catch {
      throw Failure(.usage, message: error.detail)
    }
    do throws(AMQPError) {
      try properties.checkHeadroom()
    } catch {
      throw Failure(.dataError, message: error.detail)
    }
    if let destinationError { throw Failure(.usage, message: destinationError) }
    if properties.expiration == "0", (delay ?? .zero) == .zero {
      console.terminalNote(
        "with --ttl 0, a task is discarded unless a worker takes it at once (for no limit, leave out --ttl)")
    }
    if let roundedDelay = delay.map(DelayQueue.roundedDelay), roundedDelay != delay {
      console.debug("the delay is rounded up to \(roundedDelay.formatted)")
    }
  }
}
