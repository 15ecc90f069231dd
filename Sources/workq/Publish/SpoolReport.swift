internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Prints the events of a spool, and turns the result of `--flush-spool` into messages and an exit code.
struct SpoolReport {
  let settings: Settings
  let spool: SpoolLocation

  private var console: Console { settings.output.console }

  /// The end of an error of the default spool, whose user may not know that the directory can be chosen.
  var directoryAdvice: String {
    let isDefault = settings.publish.spool.directory == nil && spool.directory != ""
    return isDefault ? " (for another directory, use --spool=DIR)" : ""
  }

  func print(_ event: SpoolEvent) {
    switch event {
    case .keepingTasks(let error):
      let line = "\(error.fullDescription); keeping the tasks in '\(spool.directory)'"
      if !error.isTransient || error.mayBeCausedByName {
        // An error that somebody has to correct must not stay unnoticed, even with `--quiet`.
        console.alwaysWarn(line)
      } else if settings.connection.isBrokerSpecified {
        console.debug(line)
      } else {
        console.warning("\(line) (to choose a broker, set --url or WORKQ_URL)")
      }
    case .storedOnOverlay:
      console.alwaysWarn(
        "the spool '\(spool.directory)' is on an overlay file system, so its tasks are lost if this container "
          + "is removed (mount a volume, and name it with --spool=DIR)")
    case .lockedByAnotherProcess:
      console.debug("another publish is using the spool '\(spool.directory)'; storing the tasks there, too")
    case .replayFailed(let error):
      console.alwaysWarn(Failure(error).message + directoryAdvice)
    case .corruptSegmentQuarantined(let path, let reason):
      console.alwaysWarn("cannot publish the tasks in '\(path)': \(reason)")
    case .rejectedTasksQuarantined(let path, let errors):
      console.alwaysWarn("cannot publish the tasks in '\(path)': \(Self.describeRejections(errors))")
    }
  }

  /// Describes the errors of the tasks in a file, and numbers the tasks by their position in that file.
  static func describeRejections(_ errors: [AMQPError]) -> String {
    var tally = PublishTally()
    for (index, error) in errors.enumerated() {
      tally.recordFailure(recordNumber: index + 1, error: .broker(error))
    }
    return "the broker refused \(NumberFormat.taskCount(errors.count)): \(tally.failureSummary)"
  }

  /// Tells a person of the tasks in the default spools of other brokers, which may be meant for those brokers.
  func reportOtherDefaultSpools() {
    guard settings.publish.spool.directory == nil, Console.stderrIsTerminal,
      let parent = SpoolSettings.defaultParent, let names = try? Files.list(parent)
    else { return }
    for name in names.sorted() where name.contains("_") {
      let directory = parent + "/\(name)"
      guard directory != spool.directory, (Spool.segmentCount(in: directory) ?? 0) > 0 else { continue }
      let command = settings.connection.suggestedCommand(
        "publish", "--flush-spool --spool=\(Quoted.shellWord(directory.description))")
      let broker = Spool.brokerLocation(forDirectoryName: name)
      console.terminalNote("tasks are spooled for \(broker) (if that address was a mistake: \(command))")
    }
  }

  /// Reports the result of `--flush-spool`, and ends the process if a signal has stopped the replay.
  ///
  /// - Throws: The reason why tasks stay in the spool, or why files are quarantined, whether now or earlier.
  func finishFlush(_ summary: SpoolReplay.Summary, at location: String) throws(Failure) {
    let directories = spool.quotedDirectories
    if let signal = Signals.stopSignal {
      let counts =
        "\(NumberFormat.taskCount(summary.publishedCount)) published; the others stay in \(directories)"
      Publish.terminate(bySignal: signal, at: location, summary: counts, output: settings.output)
    }
    guard summary.lock == .acquired else {
      throw Failure(.temporaryFailure, message: "another publish is using the spool \(directories)")
    }
    for path in summary.filesQuarantinedEarlier {
      console.alwaysWarn(
        "'\(path)' has tasks that could not be published before "
          + "(remove the file; or, to try again, remove .corrupt from its name)")
    }
    if let error = summary.brokerError { throw Failure(error, at: location) }
    let blockedNote = Self.describeBlockedDestinations(summary.blockedDestinations)
    guard summary.quarantinedFiles.isEmpty else {
      let quarantineNote = "some spooled tasks could not be published; their files are listed above"
      throw Failure(
        .dataError, message: [quarantineNote, blockedNote].compactMap { $0 }.joined(separator: "; other "))
    }
    if let blockedNote { throw Failure(.temporaryFailure, message: "\(location): \(blockedNote)") }
  }

  /// Says why the tasks of each destination stay in the spool, or returns nil if no destination is blocked.
  private static func describeBlockedDestinations(_ destinations: [[String]: String]) -> String? {
    guard !destinations.isEmpty else { return nil }
    let reasons = destinations.map { destination, reason in
      // A destination consists of the exchange, the routing key and, for delayed tasks, a third element.
      let name = destination.prefix(2).joined(separator: "/").drop { $0 == "/" }
      return "'\(name)'\(destination.count > 2 ? " with a delay" : ""): \(reason)"
    }
    return "tasks stay in the spool: \(reasons.sorted().joined(separator: "; "))"
  }
}

extension Failure {
  /// Explains why the spool cannot be used; an empty path means that there is no home directory.
  init(_ error: SpoolError) {
    self.init(
      .cannotCreate,
      message: error.path == ""
        ? "cannot choose a directory for the spool: HOME is not set (use --spool=DIR)"
        : "cannot use the spool: '\(error.path)': \(error.detail)")
  }

  /// Explains why tasks could be neither published nor spooled.
  init(_ error: SpoolingError) {
    let brokerReason = error.brokerError.map { "\($0.fullDescription); " } ?? ""
    self.init(.cannotCreate, message: brokerReason + Failure(error.spoolError).message)
  }
}
