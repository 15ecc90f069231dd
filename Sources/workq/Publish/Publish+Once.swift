internal import AMQP
internal import WorkQueue

extension Publish {
  /// Publishes the source's only task, unless any machine has published an equal task within the period (`--once-per`).
  func publishOnce(per period: Duration, from source: inout PublishInput, publisher: borrowing Publisher) {
    var item = source.next()
    while case .wouldBlock(let descriptor) = item {
      RecordReader.wait(for: descriptor)
      item = source.next()
    }
    guard case .task(let task) = item else { return }
    let queue = task.envelope.routingKey
    let token = DeduplicationToken(
      queue: queue, period: period, key: settings.publish.deduplicationKey, body: task.envelope.message.body)
    do throws(AMQPError) {
      switch try publisher.publish(task, once: token) {
      case .skipped(let tokenQueue):
        source.report.reportDuplicate(queue: queue, period: period, tokenQueue: tokenQueue)
      case .failed(let error):
        source.handleResult(of: task, error: error)
      case .forbidden(let error):
        // The ACCESS_REFUSED of RabbitMQ 3.10 does not say which permission is missing, whereas 4.0 names it
        // (`rabbit_access_control`). See `OnceTests`, "names the missing permission, and publishes nothing".
        throw error.with(detail: "\(error.detail); --once-per needs permission to configure it")
      case .published(let tokenError):
        source.handleResult(of: task, error: nil)
        if let tokenError {
          settings.output.console.warning(
            "published, but other machines may publish it, too: cannot record it at the broker: \(tokenError)"
          )
        }
      }
    } catch {
      source.handleResult(of: task, error: error)
      source.abort(with: error)
    }
  }
}
