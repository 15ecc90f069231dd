import TestSupport
import Testing

@Suite(.live) struct DefaultLoginTests {
  /// RabbitMQ refuses guest from another machine with the same reply as for a wrong password.
  @Test func `a refusal names guest, although the URL has no user`() throws {
    let broker = try DisposableBroker.get()
    func setPassword(_ password: String) throws {
      try broker.changePassword(of: "guest", to: password)
    }
    try setPassword("other")
    defer { try? setPassword("guest") }
    for subcommand in ["publish", "work", "status"] {
      let result = try Program.workq(subcommand, "--url", "amqp://127.0.0.1:\(broker.port)").run()
      #expect(result.status == 77)
      #expect(
        result.error.contains("'guest', whom RabbitMQ by default accepts only from its own machine"),
        "\(result.error)")
    }
  }
}
