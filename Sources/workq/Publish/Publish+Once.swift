internal import AMQP
internal import WorkQueue

extension Publish {
  /// Publishes the only task of the source, unless the same one was published in the period, on any machine.
  func publishOnce(per period: Duration, from source: inout PublishInput, publisher: borrowing Publisher) {
    var item = source.next()
    while case .wouldBlock(let descriptor) = item {
      RecordReader.wait(for: descriptor)
      item = source.next()
    }
    guard case .task(let task) = item else { return }
    let (queue, body) = (task.envelope.routingKey, task.envelope.message.body)
    let mark = DeduplicationToken(
      queue: queue, period: period, key: settings.publish.deduplicationKey, body: body)
    do throws(AMQPError) {
      switch try publisher.publish(task, once: mark) {
      case .skipped(let mark): source.report.reportDuplicate(queue: queue, period: period, tokenQueue: mark)
      case .failed(let failure): source.handleResult(of: task, error: failure)
      case .published(let obstacle):
        source.handleResult(of: task, error: nil)
        if let obstacle {
          settings.output.console.warning(
            "published, but other machines may publish it, too: cannot record it at the broker: \(obstacle)")
        }
      }
    } catch {
      // RabbitMQ 3.10 does not name the right.
      let isForbidden = error.kind == .accessRefused && error.operation.contains("'\(queue).once.")
      let right = isForbidden ? "; --once-per needs permission to configure it" : ""
      source.handleResult(
        of: task, error: AMQPError(error.kind, operation: error.operation, detail: error.detail + right))
      source.abort(with: error)
    }
  }
}
