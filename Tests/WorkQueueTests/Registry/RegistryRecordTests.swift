import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RegistryRecordTests {
  /// workq 2.0 writes the last two forms, and would misread a new form that had the key `queue`.
  @Test(arguments: [
    (RegistryRecord.workQueue("mail"), #"{"work_queue":"mail"}"#),
    (.relatedQueue("bad", workQueue: "mail"), #"{"name":"bad","queue":"mail"}"#),
    (.removal(workQueue: "mail"), #"{"queue":"mail"}"#),
  ])
  func `a record has the stored form that all versions agree on`(record: RegistryRecord, text: String) {
    #expect(record.message.body == Array(text.utf8))
    #expect(RegistryRecord(body: Array(text.utf8)) == record)
  }

  @Test(arguments: ["", "[]", "{}", #"{"work_queue":""}"#, #"{"work_queue":7}"#, #"{"name":"bad"}"#])
  func `any other message is no record`(text: String) {
    #expect(RegistryRecord(body: Array(text.utf8)) == nil)
  }
}
