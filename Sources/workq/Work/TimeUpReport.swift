internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Says that `--max-time` has ended a drain while tasks wait, because the exit code 0 looks like finished work.
enum TimeUpReport {
  /// Prints the line if it applies, and returns whether it has.
  static func report(for options: Worker.Options, settings: Settings) -> Bool {
    let console: Console = settings.output.console
    guard !console.isQuiet else { return false }
    var phrases: [String] = []
    do {
      try settings.withConnectionAfterRun { connection in
        phrases = try countTasks(for: options, on: &connection, console: console).flatMap(describe)
      }
    } catch {
      console.debug("cannot count the waiting tasks: \((error as? Failure)?.message ?? "\(error)")")
      phrases = ["an unknown number of tasks waiting"]
    }
    guard !phrases.isEmpty else { return false }
    console.info("--max-time has ended the drain, with \(phrases.joined(separator: ", and "))")
    return true
  }

  private static func countTasks(
    for options: Worker.Options, on connection: inout Connection, console: Console
  )
    throws(AMQPError) -> [FamilySnapshot]
  {
    var registry: RegistryContents?
    do throws(AMQPError) {
      registry = try QueueRegistry.read(at: connection.address, options: connection.options)
    } catch {
      console.debug(error.fullDescription)
    }
    let families: [QueueFamily] = options.queues.map { options.family(of: $0, registry: registry) }
    var reader: QueueStatusReader = QueueStatusReader(families: families, verifiesEmptyQueues: false)
    return try reader.readFamilies(on: &connection)
  }

  private static func describe(_ family: FamilySnapshot) -> [String] {
    let counts: [(count: Int, place: String)] = [
      (family.readyCount(of: .work), "waiting in '\(family.workQueue)'"),
      (family.readyCount(of: .retry), "of '\(family.workQueue)' scheduled for retry"),
    ]
    return counts.filter { $0.count > 0 }.map { "\(NumberFormat.taskCount($0.count)) \($0.place)" }
  }
}
