internal import AMQP
internal import CSystem
internal import Glibc
internal import Synchronization
package import SystemSupport

/// Where the handler writes the numbers of signals; -1 means nowhere.
private let signalWriteDescriptor = Atomic<Int32>(-1)
/// The eventfd for children that ended.
private let childEventDescriptor = Atomic<Int32>(-1)
/// The first signal that has asked to stop; 0 means none.
private let firstStopSignal = Atomic<Int32>(0)
/// When the last one arrived that counts, in nanoseconds of the monotonic clock; 0 means never.
private let lastStopNanoseconds = Atomic<Int64>(0)
/// The last signal that was handled, other than SIGCHLD, since `takeLastSignal()`; 0 means none.
private let lastSignal = Atomic<Int32>(0)
/// How many more stop signals until requests end, and the set of stop signals: bit N - 1 is signal N.
private let signalsUntilInterrupt = Atomic<Int>(0)
private let stopSignalMask = Atomic<UInt64>(0)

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
  package static let terminatingSignals =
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
  private let requestInterruptDescriptor: Int32
  private var handledSignals: [Int32] = []

  /// Starts to catch the signals that ask to stop, the others, and SIGCHLD; only one of these may exist at a time.
  ///
  /// - Throws: `SignalSetupError`, when there are no descriptors left.
  package init(
    stopSignals stops: [Int32], otherSignals others: [Int32] = [], interruptRequestsAfter count: Int
  ) throws(SignalSetupError) {
    var ends: [Int32] = [-1, -1]
    let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    unsafe socketpair(AF_UNIX, type, 0, &ends)
    ends += [csystem_event_counter(), csystem_event_counter()]
    guard ends.allSatisfy({ $0 >= 0 }) else {
      let error = SignalSetupError(cause: SystemError(code: errno))
      for end in ends where end >= 0 { close(end) }
      throw error
    }
    (descriptor, writeEnd, childDescriptor, requestInterruptDescriptor) = (ends[0], ends[1], ends[2], ends[3])
    signalWriteDescriptor.store(writeEnd, ordering: .relaxed)
    stopSignalMask.store(stops.reduce(0) { $0 | 1 << UInt64($1 - 1) }, ordering: .relaxed)
    childEventDescriptor.store(childDescriptor, ordering: .relaxed)
    signalsUntilInterrupt.store(count, ordering: .relaxed)
    firstStopSignal.store(0, ordering: .relaxed)
    lastStopNanoseconds.store(0, ordering: .relaxed)
    Interruption.install(connectDescriptor: descriptor, requestDescriptor: requestInterruptDescriptor)
    handledSignals = (stops + others + [SIGCHLD]).filter { number in
      // If SIGCHLD is ignored, the kernel reaps children before we learn how they ended.
      let mayBeIgnored = number != SIGTERM && number != SIGCHLD
      return !(mayBeIgnored && csystem_is_ignored(number))
        && Self.catchSignal(number, restarts: !stops.contains(number))
    }
    var open = sigset_t()
    unsafe sigemptyset(&open)
    for signal in handledSignals { unsafe sigaddset(&open, signal) }
    unsafe pthread_sigmask(SIG_UNBLOCK, &open, nil)
    // So that a write fails instead of ending the process: the reader is gone, or the file is too large.
    for number in [SIGPIPE, SIGXFSZ] { signal(number, SIG_IGN) }
  }

  deinit {
    for number in handledSignals { signal(number, SIG_DFL) }
    signalWriteDescriptor.store(-1, ordering: .relaxed)
    childEventDescriptor.store(-1, ordering: .relaxed)
    Interruption.install(connectDescriptor: nil, requestDescriptor: nil)
    for end in [descriptor, writeEnd, childDescriptor, requestInterruptDescriptor] { close(end) }
  }

  /// The first signal that has asked to stop.
  package static var stopSignal: Int32? {
    let number = firstStopSignal.load(ordering: .relaxed)
    return number == 0 ? nil : number
  }

  /// The last signal that has arrived since the last call, whatever it asks for; 0 means none.
  static func takeLastSignal() -> Int32 { lastSignal.exchange(0, ordering: .relaxed) }

  /// Sets after how many more stop signals requests end.
  package static func interruptRequests(afterSignalCount count: Int) {
    signalsUntilInterrupt.store(count, ordering: .relaxed)
  }

  /// The signals that have arrived since the last call, in their order.
  package func readSignals() -> [Int32] { Files.read(256, from: descriptor).map { Int32($0) } }

  /// Resets the counter of ended children: the caller then checks each of its own.
  package func clearChildEvents() { _ = Files.read(8, from: childDescriptor) }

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
      handleSignal(number)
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
private func handleSignal(_ number: Int32) {
  guard number != SIGCHLD else {
    var one: UInt64 = 1
    _ = unsafe write(childEventDescriptor.load(ordering: .relaxed), &one, 8)
    return
  }
  lastSignal.store(number, ordering: .relaxed)
  let asksToStop = stopSignalMask.load(ordering: .relaxed) & 1 << UInt64(number - 1) != 0
  if asksToStop {
    let (now, last) = (Instant.now.nanoseconds, lastStopNanoseconds.load(ordering: .relaxed))
    // Another signal can interrupt the handler here, and then that one counts.
    guard now - last >= 100_000_000,
      lastStopNanoseconds.compareExchange(expected: last, desired: now, ordering: .relaxed).exchanged
    else { return }
    _ = firstStopSignal.compareExchange(expected: 0, desired: number, ordering: .relaxed)
  }
  var byte = UInt8(truncatingIfNeeded: number)
  _ = unsafe write(signalWriteDescriptor.load(ordering: .relaxed), &byte, 1)
  if asksToStop, signalsUntilInterrupt.wrappingSubtract(1, ordering: .relaxed).newValue == 0 {
    Interruption.interruptRequests()
  }
}
