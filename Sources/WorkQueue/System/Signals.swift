internal import AMQP
internal import CSystem
internal import Glibc
internal import Synchronization
package import SystemSupport

/// Where the handler writes the numbers of signals; -1 means nowhere.
private let stopEnd = Atomic<Int32>(-1)
/// The eventfd for children that ended.
private let childCounter = Atomic<Int32>(-1)
/// The first signal that has asked to stop; 0 means none.
private let firstStop = Atomic<Int32>(0)
/// When the last one arrived that counts, in nanoseconds of the monotonic clock; 0 means never.
private let lastStop = Atomic<Int64>(0)
/// The last signal that was handled, other than SIGCHLD, since `takeLast()`; 0 means none.
private let lastSignal = Atomic<Int32>(0)
/// How many more stop signals until requests end, and the set of stop signals: bit N - 1 is signal N.
private let signalsUntilInterrupt = Atomic<Int>(0)
private let stopMask = Atomic<UInt64>(0)

/// The signals that ask a worker to stop, and those of its children, on descriptors that its loop can wait for.
///
/// 1. The handler only writes: everything else happens in the loop.
/// 2. A signal that was ignored at our start stays ignored (nohup, a shell's background job); one that our parent
///    left blocked is unblocked.
/// 3. SIGPIPE and SIGXFSZ are ignored: the write fails instead.
/// 4. A stop signal within 100 ms of the last one is the same request, and ignored: timeout(1) sends its signal to the
///    process and to its group, and systemd can send HUP after TERM.
/// 5. A signal ends attempts to connect; after the number of signals given to `init`, requests end, too.
/// 6. `die(by:)` ends the process so that its parent sees the signal.
package struct Signals: ~Copyable {
  /// All signals that would end a process silently, except those of faults.
  package static let ending =
    [
      SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGALRM, SIGVTALRM, SIGPROF, SIGUSR2, SIGXCPU, SIGPOLL, SIGPWR,
      SIGSTKFLT,
    ]
    + Array(34...64)  // the real-time ones

  /// Readable when a signal has asked to stop.
  package let descriptor: Int32
  /// Readable when a child may have ended.
  package let childDescriptor: Int32
  private let writeEnd: Int32
  private let interrupts: Int32
  private var handled: [Int32] = []

  /// Starts to catch the signals that ask to stop, the others, and SIGCHLD; only one of these may exist at a time.
  ///
  /// - Throws: `SignalSetupError`, when there are no descriptors left.
  package init(_ stops: [Int32], others: [Int32] = [], requestsEndAfter count: Int) throws(SignalSetupError) {
    var ends: [Int32] = [-1, -1]
    let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    unsafe socketpair(AF_UNIX, type, 0, &ends)
    ends += [csystem_event_counter(), csystem_event_counter()]
    guard ends.allSatisfy({ $0 >= 0 }) else {
      let error = SignalSetupError(cause: SystemError(code: errno))
      for end in ends where end >= 0 { close(end) }
      throw error
    }
    (descriptor, writeEnd, childDescriptor, interrupts) = (ends[0], ends[1], ends[2], ends[3])
    stopEnd.store(writeEnd, ordering: .relaxed)
    stopMask.store(stops.reduce(0) { $0 | 1 << UInt64($1 - 1) }, ordering: .relaxed)
    childCounter.store(childDescriptor, ordering: .relaxed)
    signalsUntilInterrupt.store(count, ordering: .relaxed)
    firstStop.store(0, ordering: .relaxed)
    lastStop.store(0, ordering: .relaxed)
    Interruption.begin(attempt: descriptor, request: interrupts)
    handled = (stops + others + [SIGCHLD]).filter { number in
      // If SIGCHLD is ignored, the kernel reaps children before we learn how they ended.
      let mayBeIgnored = number != SIGTERM && number != SIGCHLD
      return !(mayBeIgnored && csystem_is_ignored(number))
        && Self.catchSignal(number, restarts: !stops.contains(number))
    }
    var open = sigset_t()
    unsafe sigemptyset(&open)
    for signal in handled { unsafe sigaddset(&open, signal) }
    unsafe pthread_sigmask(SIG_UNBLOCK, &open, nil)
    // So that a write fails instead of ending the process: the reader is gone, or the file is too large.
    for number in [SIGPIPE, SIGXFSZ] { signal(number, SIG_IGN) }
  }

  deinit {
    for number in handled { signal(number, SIG_DFL) }
    stopEnd.store(-1, ordering: .relaxed)
    childCounter.store(-1, ordering: .relaxed)
    Interruption.begin(attempt: nil, request: nil)
    for end in [descriptor, writeEnd, childDescriptor, interrupts] { close(end) }
  }

  /// The first signal that has asked to stop.
  package static var stop: Int32? {
    let number = firstStop.load(ordering: .relaxed)
    return number == 0 ? nil : number
  }

  /// The last signal that has arrived since the last call, whatever it asks for; 0 means none.
  static func takeLast() -> Int32 { lastSignal.exchange(0, ordering: .relaxed) }

  /// Sets after how many more stop signals requests end.
  package static func endRequests(after count: Int) {
    signalsUntilInterrupt.store(count, ordering: .relaxed)
  }

  /// The signals that have arrived since the last call, in their order.
  package func receive() -> [Int32] { Files.read(256, from: descriptor).map { Int32($0) } }

  /// Resets the counter of ended children: the caller then checks each of its own.
  package func receiveChildren() { _ = Files.read(8, from: childDescriptor) }

  /// "SIGKILL"; a number if it has no name.
  package static func name(of signal: Int32) -> String {
    unsafe sigabbrev_np(signal).map { unsafe "SIG\(String(cString: $0))" } ?? "signal \(signal)"
  }

  /// Ends the process by the signal itself, so that a shell sees 128+N, and stops its loop, too.
  package static func die(by number: Int32) -> Never {
    signal(number, SIG_DFL)
    raise(number)
    exit(128 + number)  // for a signal that does not end a process by default
  }

  /// In the background, the read of a terminal stops the process, and would do so again if it restarted after a signal that
  /// asks to stop.
  private static func catchSignal(_ number: Int32, restarts: Bool) -> Bool {
    var action = sigaction()
    action.sa_flags = restarts ? SA_RESTART : 0
    unsafe action.__sigaction_handler.sa_handler = { number in
      let saved = errno
      handle(number)
      errno = saved
    }
    return unsafe sigaction(number, &action, nil) == 0
  }
}

/// The descriptors on which signals are received could not be created.
package struct SignalSetupError: Error {
  /// What has failed, as a phrase that follows "cannot".
  package static let operation = "listen for signals"

  package let cause: SystemError
}

/// What the handler does; async-signal-safe.
private func handle(_ number: Int32) {
  guard number != SIGCHLD else {
    var one: UInt64 = 1
    _ = unsafe write(childCounter.load(ordering: .relaxed), &one, 8)
    return
  }
  lastSignal.store(number, ordering: .relaxed)
  let asksToStop = stopMask.load(ordering: .relaxed) & 1 << UInt64(number - 1) != 0
  if asksToStop {
    let (now, last) = (Instant.now.nanoseconds, lastStop.load(ordering: .relaxed))
    // Another signal can interrupt the handler here, and then that one counts.
    guard now - last >= 100_000_000,
      lastStop.compareExchange(expected: last, desired: now, ordering: .relaxed).exchanged
    else { return }
    _ = firstStop.compareExchange(expected: 0, desired: number, ordering: .relaxed)
  }
  var byte = UInt8(truncatingIfNeeded: number)
  _ = unsafe write(stopEnd.load(ordering: .relaxed), &byte, 1)
  if asksToStop, signalsUntilInterrupt.wrappingSubtract(1, ordering: .relaxed).newValue == 0 {
    Interruption.endRequests()
  }
}
