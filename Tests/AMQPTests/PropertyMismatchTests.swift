import AMQP
import TestSupport
import Testing

@Suite(.units) struct PropertyMismatchTests {
  @Test(
    arguments: [
      (
        "inequivalent arg 'durable' for queue 't.q' in vhost '/': received 'false' but current is 'true'",
        "durable", "'true'"
      ),
      (
        """
        inequivalent arg 'x-max-priority' for queue 'q' in vhost '/': received the value '5' of type \
        'signedint' but current is none
        """, "x-max-priority", "none"
      ),
      (
        """
        inequivalent arg 'x-queue-type' for queue 'q' in vhost '/': received none but current is the value \
        'quorum' of type 'longstr'
        """, "x-queue-type", "'quorum'"
      ),
      (
        """
        inequivalent arg 'durable' for queue 'a: received 'x' but current is 'y'' in vhost '/': \
        received 'false' but current is 'true'
        """, "durable", "'true'"
      ),
      (
        "inequivalent arg 'x-expires' for queue 'a: received 'x' but current is 'y'' in vhost '/': recei...",
        "x-expires", nil
      ),
      (
        "inequivalent arg 'x-expires' for queue 'a' in vhost '/': received none but current is the value '10...",
        "x-expires", nil
      ),
    ] as [(String, String, String?)])
  func `reads the property and its value from a 406 error`(
    reason: String, property: String, value: String?
  ) throws {
    let error = AMQPError(
      .preconditionFailed, operation: "declare", detail: "PRECONDITION_FAILED - \(reason)")
    let mismatch = try #require(error.mismatch)
    #expect(mismatch.property == property)
    #expect(mismatch.currentValue == value)
  }

  @Test func `reads no mismatch from other errors of the broker`() {
    for reason in ["PRECONDITION_FAILED - unknown delivery tag 77", "", "inequivalent arg 'x"] {
      #expect(AMQPError(.preconditionFailed, operation: "declare", detail: reason).mismatch == nil)
    }
  }
}
