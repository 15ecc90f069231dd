import Foundation
import TestSupport
import Testing

/// A worker that still consumes, but cannot open further connections with the login that has worked so far.
@Suite(.live) final class OutdatedLoginTests {
  private let queue = freshQueue("outdated")
  private let user = "outdated-\(UUID().uuidString.prefix(8))"
  private let next: String
  private let urlFile: TemporaryFile
  private let worker: RunningProgram

  init() throws {
    next = try emptyQueue("next")
    try Broker.shared.addUser(user, password: "old")
    urlFile = try TemporaryFile(Broker.shared.url.replacing("guest:guest", with: "\(user):old"))
    worker = try TestSupport.worker(queue, ["-v", "--url-file", urlFile.path, "--then", next], script: "cat")
      .start()
    try worker.waitForError("consuming")
  }

  deinit { try? Broker.shared.deleteUser(user) }

  private func updateFileAndAwaitOutput() throws {
    try Broker.shared.url.write(toFile: urlFile.path, atomically: false, encoding: .utf8)
    try waitUntil("the output is published (\(worker.error))") { try waiting(in: next) == 1 }
  }

  @Test(.long) func `a worker that waits long for its password leaves its tasks to others, and resumes`()
    throws
  {
    try Broker.shared.changePassword(of: user, to: "new")
    try publish(["a"], to: queue)
    try worker.waitForError("taking no new tasks until the login works again", within: 180)
    try waitUntil("the task is back", within: 240) {
      // Each question costs the broker some processor time.
      usleep(500_000)
      return try waiting(in: queue) == 1
    }
    try expect(consumers(of: queue), equals: 0)
    try updateFileAndAwaitOutput()
    #expect(worker.error.ranges(of: "a: started").count == 1, "\(worker.error)")
  }

  @Test func `a worker whose user is at a limit of connections takes the new user from its file`() throws {
    try Broker.shared.evaluate(
      #"rabbit_auth_backend_internal:set_user_limits(<<"\#(user)">>, #{<<"max-connections">> => 0}, <<"tests">>)"#
    )
    try publish(["a"], to: queue)
    try worker.waitForError("connection limit")
    try updateFileAndAwaitOutput()
  }
}
