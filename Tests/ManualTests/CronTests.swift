import Foundation
import TestSupport
import Testing

/// Runs the crontabs of the manual in the minimal environment that cron provides.
@Suite(.live) struct CronTests {
  @Test(arguments: Crontab.all)
  func `crontab jobs succeed and print nothing that cron would mail`(crontab: Crontab) throws {
    let home = try ScratchDirectory.inMemory()
    let host = try VirtualHost.take()
    #expect(crontab.jobs.contains { $0.contains(#/ publish .*--(spool|once-per)/#) })
    #expect(crontab.jobs.contains { $0.contains(#/ work .*--drain/#) })
    let queues = crontab.jobs.compactMap { job in job.firstMatch(of: #/ -q (\S+)/#).map { String($0.1) } }
    _ = try Program.workq(["declare", "--url", host.url] + queues).succeed()
    for job in crontab.jobs {
      let result = try crontab.program(job, home: home.path, broker: host.url).run()
      #expect(result.status == 0, "\(job): \(result.error)")
      #expect(result.output == "", "\(job): \(result.error)")
      #expect(result.error == "", "\(job): \(result.error)")
    }
    try host.giveBack()
    // The worker's command writes its task to a file.
    let report = try String(contentsOf: home.url.appending(path: "report"), encoding: .utf8)
    #expect(report.hasPrefix("sales"))
  }

  @Test(arguments: Crontab.all)
  func `a crontab's worker fails with a line for cron to mail if its task always fails`(crontab: Crontab)
    throws
  {
    let home = try ScratchDirectory.inMemory()
    // The worker's command cannot write its report, because that is a directory.
    try FileManager.default.createDirectory(
      at: home.url.appending(path: "report"), withIntermediateDirectories: true)
    let host = try VirtualHost.take()
    let publish = try #require(crontab.jobs.first)
    try crontab.program(publish, home: home.path, broker: host.url).succeed()
    // The default delays add up to 150 seconds.
    let work = try #require(crontab.jobs.last).replacing(" --drain", with: " --drain --retry-delay 10ms")
    let result = try crontab.program(work, home: home.path, broker: host.url).run()
    try host.giveBack()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.error.containsWhole("1 parked in"), "\(result.error)")
  }

  @Test(arguments: Crontab.all)
  func `crontab jobs with --spool keep their tasks while the broker is unreachable`(crontab: Crontab) throws {
    let home = try ScratchDirectory.inMemory()
    let jobs = crontab.jobs.filter { $0.contains("--spool") }
    for job in jobs {
      let result = try crontab.program(job, home: home.path, broker: "amqp://127.0.0.1:1").run()
      #expect(result.status == 0, "\(job): \(result.error)")
    }
    let state = home.url.appending(path: ".local/state/workq/spool").path
    let files = FileManager.default.enumerator(atPath: state)?.compactMap { $0 as? String } ?? []
    #expect(files.count { $0.hasSuffix(".tasks2") } == jobs.count, "\(files)")
  }

  @Test func `the morning job of workq-service(7) prints a parked task for cron to mail`() throws {
    let crontab = try #require(Crontab.all.first { $0.place.hasPrefix("workq-service.7:") })
    let job = try #require(crontab.jobs.first { $0.hasPrefix("workq failed ") })
    let host = try OwnVirtualHost()
    try host.sh("workq publish -q reports sales; workq work reports --count 1 -- sh -c 'exit 65' || true")
    let result = try crontab.program(job, home: "/", broker: host.broker.url).succeed()
    #expect(result.output.contains("'sales'"))
  }

  @Test func `workq-service(7) contains a crontab`() {
    #expect(Crontab.all.contains { $0.place.hasPrefix("workq-service.7:") })
  }
}
