import AMQP
import TestSupport
import Testing

@testable import workq

@Suite(.units) struct FailureTests {
  @Test(arguments: [
    ("ACCESS_REFUSED - queue name 'amq.x' contains reserved prefix 'amq.*'", "reserved for the broker"),
    (
      "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'",
      "no permission to read this queue"
    ),
    (
      "ACCESS_REFUSED - configure access to queue 'q' in vhost '/' refused for user 'u'",
      "no permission to configure"
    ),
    (
      "ACCESS_REFUSED - access to queue 'q' in vhost '/' refused for user 'u'",
      "no permission to use this queue"
    ),
    (
      "ACCESS_REFUSED - write access to exchange 'amq.default' in vhost '/' refused for user 'u'",
      "no permission to write to this exchange"
    ),
    ("NOT_ALLOWED - vhost nope not found", "check the virtual host in the URL or --vhost"),
    ("NOT_ALLOWED - access to vhost '/' refused for user 'u'", "no permission to use this virtual host"),
    (
      "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN.",
      "check the user, the password"
    ),
  ])
  func `the advice about a refusal depends on what the broker refuses`(reason: String, advice: String) {
    let hint = Failure.hint(for: AMQPError(.accessRefused, operation: "test", detail: reason))
    #expect(hint?.contains(advice) == true, "\(hint ?? "none")")
  }

  @Test(arguments: [
    ("inequivalent arg 'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'", true),
    ("invalid arg 'x-max-priority' for queue 'q' in vhost '/' of queue type rabbit_quorum_queue", false),
    (#"invalid message: {unacceptable_type_in_header,"CC",binary}"#, false),
  ])
  func `only a queue with other properties gets the advice to delete it`(reason: String, isAdvised: Bool) {
    let error = AMQPError(.preconditionFailed, operation: "test", detail: "PRECONDITION_FAILED - \(reason)")
    #expect(Failure(error, at: "mq").message.contains("delete it and declare it again") == isAdvised)
  }

  @Test(arguments: [true, false]) func `only a declare that is not passive needs configure`(isPassive: Bool) {
    let error = AMQPError(
      .accessRefused, operation: QueueRequest.declare(Queue(name: "q"), isPassive: isPassive).operation,
      detail: "ACCESS_REFUSED - configure access to queue 'q' in vhost '/' refused for user 'u'")
    let advice = isPassive ? "any one is enough" : "no permission to configure"
    #expect(Failure.hint(for: error)?.contains(advice) == true)
  }
}
