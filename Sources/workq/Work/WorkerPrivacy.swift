@unsafe @preconcurrency internal import Glibc
internal import WorkQueue

/// Decides how a worker hides the broker's password from its commands, and from other processes of the same user.
enum WorkerPrivacy {
  /// Hides the password in /proc/PID/environ, and makes a service of systemd non-dumpable.
  ///
  /// Other workers stay dumpable, because commands write to /proc/1/fd/1 or /proc/$PPID/fd/1, and tools such as
  /// start-stop-daemon(8) read /proc/PID/exe.
  static func protectPassword() {
    if isSystemdService, getpid() != 1 { ProcessPrivacy.becomeNonDumpable() }
    scrubEnvironment()
  }

  /// Whether systemd has started this very process.
  ///
  /// Terminals and shells inherit systemd's variables, so only the variables that name a pid count. Before systemd 248,
  /// there is only the watchdog's variable, which workq's unit gets.
  private static var isSystemdService: Bool {
    [Environment["SYSTEMD_EXEC_PID"], Environment["WATCHDOG_PID"]].contains("\(getpid())")
  }

  /// Moves the URL variables to the heap, and overwrites their passwords in the memory that /proc shows.
  private static func scrubEnvironment() {
    let prefixes = ConnectionSettings.urlVariables.map { "\($0)=" }
    var slot = unsafe environ
    while let entry = unsafe slot.pointee {
      let isURLVariable = prefixes.contains { unsafe strncmp(entry, $0, $0.utf8.count) == 0 }
      if isURLVariable, let copy = unsafe strdup(entry) {
        unsafe slot.pointee = copy
        unsafe ArgumentScrubber.hidePasswords(in: entry)
      }
      unsafe slot += 1
    }
  }
}
