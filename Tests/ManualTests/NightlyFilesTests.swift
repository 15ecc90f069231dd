import Foundation
import TestSupport
import Testing

/// Runs the recipes' crontab for a list of files through good and bad nights; cron mails whatever a job prints.
@Suite(.live) final class NightlyFilesTests {
  private let home: ScratchDirectory
  private let crontab: Crontab

  init() throws {
    home = try ScratchDirectory()
    crontab = try Crontab(#require(Example.shown(marked: "nightly").first))
    try FileManager.default.createDirectory(
      at: home.url.appending(path: "inbox"), withIntermediateDirectories: true)
    for name in ["mon.csv", "tue 2.csv"] { try addFile(name) }
  }

  /// Creates a file in the inbox, whose last change was this many minutes ago.
  private func addFile(_ name: String, ageInMinutes: Double = 60) throws {
    let file = home.url.appending(path: "inbox/\(name)")
    try Data().write(to: file)
    let date = Date(timeIntervalSinceNow: -60 * ageInMinutes)
    try FileManager.default.setAttributes([.modificationDate: date], ofItemAtPath: file.path)
  }

  /// Returns a virtual host with the queue, as an earlier worker would have left it.
  private func takeHost() throws -> VirtualHost {
    let host = try VirtualHost.take()
    try Program.workq("declare", "--url", host.url, "inbox").succeed()
    return host
  }

  /// Runs the job with other time limits for its own tasks and for those of earlier nights.
  private func runNight(at url: String, limit: String, earlierLimit: String = "2m") throws -> Program.Result {
    let job = try #require(crontab.jobs.first).replacing(/--wait=\w+/, with: "--wait=\(limit)")
      .replacing(/--timeout \w+/, with: "--timeout \(earlierLimit)")
    return try crontab.program(job, home: home.path, broker: url).run()
  }

  /// Runs the job, and returns what cron would mail.
  private func mail(at url: String, limit: String, earlierLimit: String = "2m") throws -> String {
    let result = try runNight(at: url, limit: limit, earlierLimit: earlierLimit)
    let mail = result.output + result.error
    #expect((result.status == 0) == mail.isEmpty, "\(result.status): \(mail)")
    return mail
  }

  private func startWorker(at url: String, count: Int = 2, script: String) throws -> RunningProgram {
    let options = ["--url", url, "--count", "\(count)", "--argument"]
    return try worker("inbox", options, script: script).start()
  }

  @Test func `a good night and a night without files are silent`() throws {
    let host = try takeHost()
    let worker = try startWorker(at: host.url, script: #"rm "$0""#)
    try expect(mail(at: host.url, limit: "2m"), equals: "")
    try expect(worker.end().status, equals: 0)
    try expect(FileManager.default.contentsOfDirectory(atPath: "\(home.path)/inbox"), equals: [])
    try expect(mail(at: host.url, limit: "2m"), equals: "")
    try host.giveBack()
  }

  @Test func `the files are found if the inbox is a symbolic link`() throws {
    let inbox = "\(home.path)/inbox"
    try FileManager.default.moveItem(atPath: inbox, toPath: "\(home.path)/uploads")
    try FileManager.default.createSymbolicLink(atPath: inbox, withDestinationPath: "uploads")
    try expect(filesLeftAfterNight(), equals: [])
  }

  @Test func `a file that has just changed is left for the next night`() throws {
    try addFile("uploading.csv", ageInMinutes: 0)
    try expect(filesLeftAfterNight(), equals: ["uploading.csv"])
  }

  /// Runs a good night beside a worker that removes each file, and returns the names that are left in the inbox.
  private func filesLeftAfterNight() throws -> [String] {
    let host = try takeHost()
    let worker = try startWorker(at: host.url, count: 3, script: #"rm "$0""#)
    try expect(mail(at: host.url, limit: "2m"), equals: "")
    worker.signal(SIGTERM)
    _ = try worker.end()
    try host.giveBack()
    return try FileManager.default.contentsOfDirectory(atPath: "\(home.path)/inbox/")
  }

  @Test func `the mail names the file that has failed`() throws {
    let host = try takeHost()
    let worker = try startWorker(at: host.url, script: #"[ "${0##*/}" = mon.csv ] || exit 65"#)
    let mail = try mail(at: host.url, limit: "2m")
    #expect(mail.contains(#/ 1 of 2 tasks failed: (record [12] )?'.*2\.csv' \(exit status 65\)/#), "\(mail)")
    _ = try worker.end()
    try host.giveBack()
  }

  @Test(.slow) func `each night without a worker has a mail, and the files are queued once`() throws {
    let host = try takeHost()
    let firstMail = try mail(at: host.url, limit: "5s")
    #expect(firstMail.containsWhole("2 tasks not done"), "\(firstMail)")
    let secondMail = try mail(at: host.url, limit: "5s", earlierLimit: "10s")
    #expect(secondMail.containsWhole("2 waiting"), "\(secondMail)")
    let status = try Program.workq("declare", "--url", host.url, "inbox").succeed()
    #expect(status.output == "inbox: 2 waiting, 0 consumers\n")
    try host.giveBack()
  }

  @Test func `a bad file is parked once, and does not stop the next night`() throws {
    let host = try takeHost()
    let script = #"[ "${0##*/}" != "tue 2.csv" ] || exit 65; rm "$0""#
    let worker = try startWorker(at: host.url, count: 3, script: script)
    try expect(runNight(at: host.url, limit: "2m").status, equals: 1)
    try addFile("wed.csv")
    let secondNight = try runNight(at: host.url, limit: "2m")
    #expect(secondNight.status == 0, "\(secondNight.error)")
    #expect(secondNight.error.containsWhole("1 task of 'inbox' is parked"), "\(secondNight.error)")
    _ = try worker.end()
    try expect(FileManager.default.contentsOfDirectory(atPath: "\(home.path)/inbox"), equals: ["tue 2.csv"])
    let status = try Program.workq("declare", "--url", host.url, "inbox.failed").succeed()
    #expect(status.output.hasPrefix("inbox.failed: 1 waiting"))
    try host.giveBack()
  }

  @Test func `a file that is still running is not queued again`() throws {
    let host = try takeHost()
    let file = "\(home.path)/inbox/mon.csv"
    try Program.workq("publish", "--url", host.url, "-q", "inbox", file).succeed()
    let script = #"touch "$0.started"; while [ -e "$0" ]; do sleep 0.1; done"#
    let worker = try startWorker(at: host.url, count: 1, script: script)
    try waitUntil("the task has started") { FileManager.default.fileExists(atPath: "\(file).started") }
    let mail = try mail(at: host.url, limit: "5s", earlierLimit: "5s")
    #expect(!mail.isEmpty)
    try FileManager.default.removeItem(atPath: file)
    try expect(worker.end().status, equals: 0)
    let status = try Program.workq("declare", "--url", host.url, "inbox").succeed()
    #expect(status.output.hasPrefix("inbox: 0 waiting"))
    try host.giveBack()
  }

  @Test func `a night without a broker has a mail`() throws {
    let mail = try mail(at: "amqp://127.0.0.1:1", limit: "1s")
    #expect(mail.contains("cannot connect"), "\(mail)")
  }
}
