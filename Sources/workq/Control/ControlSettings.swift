internal import WorkQueue

/// The options of `workq ps`, `cancel` and `pause`.
struct ControlSettings: Equatable {
  /// The only worker that `ps` shows, given as a host, a process id or "host:pid" (`--worker`).
  var workerFilter: String?
  /// The message ids of the tasks to cancel, or the beginnings of these ids.
  var taskIDPrefixes: [String] = []
  /// How long `cancel` waits for the task's command to end.
  var cancelTimeout: Duration = .seconds(30)
  /// `--timeout` and `--force` of `pause`, to which `Pause.run()` adds the queues and the command.
  var pause: PauseController.Options = PauseController.Options()
  /// The program and the arguments that run during the pause, which lasts until a signal if this is empty.
  var pauseCommand: [String] = []
}
