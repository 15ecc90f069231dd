import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RegistryRecordTests {
  /// These are the forms in which released versions have stored the records.
  @Test(arguments: [
    (RegistryRecord.workQueue("mail"), #"{"work_queue":"mail"}"#),
    (.relatedQueue("bad", workQueue: "mail"), #"{"name":"bad","queue":"mail"}"#),
    (
      .delayQueue(.delay(of: "mail", by: .seconds(60), in: ISOWeek(secondsSince1970: 1_795_600_000))),
      #"{"delay_queue":"mail.delay.60000ms.2026w48"}"#
    ),
    (.createdFailedQueue(workQueue: "mail"), #"{"failed_queue_of":"mail"}"#),
    (.removal(workQueue: "mail"), #"{"queue":"mail"}"#),
  ])
  func `a record has the stored form that all versions agree on`(record: RegistryRecord, text: String) {
    #expect(record.message.body == Array(text.utf8))
    #expect(RegistryRecord(body: Array(text.utf8)) == record)
  }

  @Test(arguments: [
    "", "[]", "{}", #"{"work_queue":""}"#, #"{"work_queue":7}"#, #"{"name":"bad"}"#,
    #"{"delay_queue":"mail"}"#, #"{"delay_queue":"mail.retry.1000ms"}"#,
  ])
  func `any other message is no record`(text: String) {
    #expect(RegistryRecord(body: Array(text.utf8)) == nil)
  }
}
