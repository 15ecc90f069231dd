import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct CallInputTests {
  @Test func `a call that has ended is not sent again after a lost connection`() throws {
    var settings = Settings()
    (settings.call.timeout, settings.output.isQuiet) = (.milliseconds(1), true)
    let (input, console) = (settings.publish.input, settings.output.console)
    let template = try TaskTemplate(settings.publish, queue: "q", console)
    var calls = CallInput(
      TaskReader([.record([1])], input, template, console), CallReport(settings, console, queue: "q"))
    guard case .task(let task) = calls.next() else {
      Issue.record("there is no task")
      return
    }
    calls.settled(task, nil)
    calls.disconnected()
    #expect(!task.isGivenUp)
    while calls.counts.all == 0 { _ = calls.checkDeadlines { AMQPError(.lost, "publish", "") } }
    #expect(task.isGivenUp)
  }
}
