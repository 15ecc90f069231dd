internal import AMQP
internal import CSystem
internal import Glibc
internal import Synchronization
package import SystemSupport

// The state of the signal handler is global and atomic, because a handler has no context and can run at any moment.

/// The socket to which the handler writes the number of each signal, or -1 while no `Signals` exists.
private let signalWriteDescriptor = Atomic<Int32>(-1)
/// The eventfd(2) that the handler increments for SIGCHLD, or -1 while no `Signals` exists.
private let childEventDescriptor = Atomic<Int32>(-1)
/// The first stop signal, or 0 before any has arrived.
private let firstStopSignal = Atomic<Int32>(0)
/// When the last stop signal that was not ignored arrived, in nanoseconds of the monotonic clock, or 0 before that.
private let lastStopNanoseconds = Atomic<Int64>(0)
/// Whether a terminal has sent SIGINT.
private let hasTerminalInterrupt: Atomic<Bool> = Atomic(false)
/// Whether SIGCHLD has arrived since `takeChildEvent()`.
private let hasChildEvent = Atomic<Bool>(false)
/// The process that has installed the handler.
private let ownerPID = Atomic<Int32>(0)
/// The number of further stop signals after which requests to the broker are interrupted.
private let signalsUntilInterrupt = Atomic<Int>(0)
/// The set of stop signals, as the union of their `Signals.maskBit(of:)`.
private let stopSignalMask = Atomic<UInt64>(0)

/// Catches signals, and reports them on descriptors that an `EventLoop` can wait for.
///
/// A stop signal is a signal that asks the process to stop, such as SIGTERM.
///
/// 1. The handler only records a signal and writes to a descriptor. Everything else happens in the owner's loop.
/// 2. A signal that was ignored when the process started stays ignored (nohup, a shell's background job), except for
///    SIGTERM and SIGCHLD. A signal that the parent process left blocked is unblocked.
/// 3. SIGPIPE and SIGXFSZ are ignored, so that write(2) fails instead.
/// 4. A stop signal within 100 ms of the previous stop signal is ignored as a duplicate. timeout(1) sends its signal
///    both to the process and to its group, and systemd can send SIGHUP after SIGTERM.
/// 5. A signal interrupts attempts to connect. After the number of stop signals that was given to `init`, requests on
///    open connections are interrupted, too.
/// 6. `die(by:)` ends the process in such a way that its parent sees the signal.
package struct Signals: ~Copyable {
  /// All signals that would end a process silently, except for the signals that report a fault.
  package static let terminatingSignals: [Int32] =
    [
      SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGALRM, SIGVTALRM, SIGPROF, SIGUSR2, SIGXCPU, SIGPOLL, SIGPWR,
      SIGSTKFLT,
    ] + Array(realTimeSignals)

  /// The signals that are ignored, so that a write to a pipe without a reader, or beyond the limit on file size, fails
  /// instead of ending the process.
  static let ignoredSignals: [Int32] = [SIGPIPE, SIGXFSZ]

  /// `SIGRTMIN` to `SIGRTMAX`.
  private static var realTimeSignals: ClosedRange<Int32> { 34...64 }
  /// The value of a descriptor that is not open.
  private static var noDescriptor: Int32 { -1 }
  /// The value that stands for nil in the atomic variables with signal numbers.
  fileprivate static var noSignal: Int32 { 0 }
  /// The time within which a second stop signal is a duplicate of the first.
  fileprivate static var duplicateWindowNanoseconds: Int64 { 100_000_000 }
  /// The size of the counter of an eventfd(2), in bytes.
  fileprivate static var eventCounterSize: Int { MemoryLayout<UInt64>.size }
  private static var maxSignalsPerRead: Int { 256 }
  /// A shell reports a process that a signal has killed with this number plus the signal's number.
  private static var signalExitStatusBase: Int32 { 128 }

  /// A descriptor that is readable when a signal other than SIGCHLD has arrived.
  package let descriptor: Int32
  /// A descriptor that is readable when a child process may have exited.
  package let childDescriptor: Int32
  /// The peer of the socket `descriptor`.
  private let writeEnd: Int32
  /// The eventfd(2) by which `Interruption` ends the wait for a response from the broker.
  private let requestInterruptDescriptor: Int32
  private var handledSignals: [Int32] = []

  /// Starts to catch the stop signals, the other signals, and SIGCHLD.
  ///
  /// Only one instance may exist at a time, because the state of the handler is global.
  ///
  /// - Throws: `SignalSetupError` if no descriptors are left.
  package init(
    stopSignals: [Int32], otherSignals: [Int32] = [], interruptRequestsAfter signalCount: Int
  ) throws(SignalSetupError) {
    var sockets = [Self.noDescriptor, Self.noDescriptor]
    let socketType = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    unsafe socketpair(AF_UNIX, socketType, 0, &sockets)
    let childCounter = csystem_event_counter()
    let interruptCounter = csystem_event_counter()
    let allDescriptors = sockets + [childCounter, interruptCounter]
    guard allDescriptors.allSatisfy({ $0 >= 0 }) else {
      let error = SignalSetupError(cause: SystemError(code: errno))
      for descriptor in allDescriptors where descriptor >= 0 { close(descriptor) }
      throw error
    }
    descriptor = sockets[0]
    writeEnd = sockets[1]
    childDescriptor = childCounter
    requestInterruptDescriptor = interruptCounter

    signalWriteDescriptor.store(writeEnd, ordering: .relaxed)
    stopSignalMask.store(stopSignals.reduce(0) { $0 | Self.maskBit(of: $1) }, ordering: .relaxed)
    childEventDescriptor.store(childDescriptor, ordering: .relaxed)
    // A child that this process has inherited may have exited already.
    hasChildEvent.store(true, ordering: .relaxed)
    ownerPID.store(getpid(), ordering: .relaxed)
    signalsUntilInterrupt.store(signalCount, ordering: .relaxed)
    firstStopSignal.store(Self.noSignal, ordering: .relaxed)
    hasTerminalInterrupt.store(false, ordering: .relaxed)
    lastStopNanoseconds.store(0, ordering: .relaxed)
    Interruption.install(connectDescriptor: descriptor, requestDescriptor: requestInterruptDescriptor)

    for number in stopSignals + otherSignals + [SIGCHLD] {
      // If SIGCHLD stayed ignored, the kernel would reap child processes before their exit status could be read.
      let mayStayIgnored = number != SIGTERM && number != SIGCHLD
      if mayStayIgnored && csystem_is_ignored(number) { continue }
      // Reading the terminal in the background stops the process. If read(2) restarted after a stop signal, it would
      // stop the process again.
      let isInstalled = Self.installHandler(for: number, restartsSystemCalls: !stopSignals.contains(number))
      if isInstalled { handledSignals.append(number) }
    }
    var signalsToUnblock = sigset_t()
    unsafe sigemptyset(&signalsToUnblock)
    for number in handledSignals { unsafe sigaddset(&signalsToUnblock, number) }
    unsafe pthread_sigmask(SIG_UNBLOCK, &signalsToUnblock, nil)
    for number in Self.ignoredSignals { signal(number, SIG_IGN) }
  }

  deinit {
    for number in handledSignals { signal(number, SIG_DFL) }
    signalWriteDescriptor.store(Self.noDescriptor, ordering: .relaxed)
    childEventDescriptor.store(Self.noDescriptor, ordering: .relaxed)
    Interruption.install(connectDescriptor: nil, requestDescriptor: nil)
    for owned in [descriptor, writeEnd, childDescriptor, requestInterruptDescriptor] { close(owned) }
  }

  /// The first stop signal that has arrived.
  package static var stopSignal: Int32? {
    let number = firstStopSignal.load(ordering: .relaxed)
    return number == noSignal ? nil : number
  }

  /// Whether somebody has pressed Ctrl-C; a SIGINT that a process has sent does not count.
  package static var wasInterruptedAtTerminal: Bool { hasTerminalInterrupt.load(ordering: .relaxed) }

  /// Whether Ctrl-C has no effect, as in a script's background job.
  package static var ignoresInterrupt: Bool { csystem_is_ignored(SIGINT) }

  /// Sets the number of further stop signals after which requests to the broker are interrupted.
  package static func interruptRequests(afterSignalCount count: Int) {
    signalsUntilInterrupt.store(count, ordering: .relaxed)
  }

  /// Returns the signals other than SIGCHLD that have arrived since the previous call, in the order of their arrival.
  package func readSignals() -> [Int32] {
    Files.read(Self.maxSignalsPerRead, from: descriptor).map { Int32($0) }
  }

  /// Resets `childDescriptor`, without a system call if no SIGCHLD has arrived since the previous call.
  ///
  /// - Returns: Whether the caller must check each of its child processes.
  @discardableResult
  package func takeChildEvent() -> Bool {
    let hasArrived = hasChildEvent.exchange(false, ordering: .acquiring)
    if hasArrived { _ = Files.read(Self.eventCounterSize, from: childDescriptor) }
    return hasArrived
  }

  /// Returns a name such as "SIGKILL", or "signal 40" for a signal that has no name.
  package static func name(of signal: Int32) -> String {
    unsafe sigabbrev_np(signal).map { unsafe "SIG\(String(cString: $0))" } ?? "signal \(signal)"
  }

  /// Returns the bit that stands for a signal in a mask.
  static func maskBit(of signal: Int32) -> UInt64 { 1 << UInt64(signal - 1) }

  /// Ends the process by raising a signal, so that a shell reports 128+N and also leaves a loop that runs the process.
  ///
  /// The process leaves no core file, which SIGQUIT and SIGXCPU would write by default, with the broker's password in it.
  package static func die(by number: Int32) -> Never {
    csystem_become_non_dumpable()
    signal(number, SIG_DFL)
    raise(number)
    // The kernel spares process 1, as of a container, from the default action of a signal.
    exit(signalExitStatusBase + number)
  }

  /// Installs `handleSignal(_:isFromKernel:)` for a signal, and returns whether sigaction(2) has succeeded.
  private static func installHandler(for number: Int32, restartsSystemCalls: Bool) -> Bool {
    var action = sigaction()
    action.sa_flags = SA_SIGINFO | (restartsSystemCalls ? SA_RESTART : 0)
    unsafe action.__sigaction_handler.sa_sigaction = { number, information, _ in
      let savedErrno = errno
      handleSignal(number, isFromKernel: unsafe csystem_is_from_kernel(information))
      errno = savedErrno
    }
    return unsafe sigaction(number, &action, nil) == 0
  }
}

/// The error that is thrown if the descriptors of `Signals` cannot be created.
///
/// `QueueBrowser` converts it to an `AMQPError`, because a second type would cost all its callers their typed throws.
package struct SignalSetupError: Error {
  /// The failed operation, as a phrase that follows "cannot".
  package static let operation: String = "listen for signals"

  package let cause: SystemError
}

/// Records a signal and wakes the event loop; everything in this function must be async-signal-safe.
private func handleSignal(_ number: Int32, isFromKernel: Bool) {
  guard number != SIGCHLD else {
    var increment: UInt64 = 1
    _ = unsafe write(childEventDescriptor.load(ordering: .relaxed), &increment, Signals.eventCounterSize)
    // The flag is set last, or another thread could clear it before the write, and the descriptor would stay readable.
    hasChildEvent.store(true, ordering: .releasing)
    return
  }
  // Until its exec(2), a child of `Spawner` shares this handler and its state. A child gets no SIGCHLD by then.
  guard getpid() == ownerPID.load(ordering: .relaxed) else { return }
  // A duplicate counts here, because a launcher that forwards Ctrl-C may be faster than the terminal.
  if number == SIGINT, isFromKernel { hasTerminalInterrupt.store(true, ordering: .relaxed) }
  let isStopSignal = (stopSignalMask.load(ordering: .relaxed) & Signals.maskBit(of: number)) != 0
  if isStopSignal {
    let now = Instant.now.nanoseconds
    let lastStop = lastStopNanoseconds.load(ordering: .relaxed)
    guard now - lastStop >= Signals.duplicateWindowNanoseconds else { return }
    // If another stop signal has interrupted this handler since the load, that signal counts instead of this signal.
    let update = lastStopNanoseconds.compareExchange(expected: lastStop, desired: now, ordering: .relaxed)
    guard update.exchanged else { return }
    _ = firstStopSignal.compareExchange(expected: Signals.noSignal, desired: number, ordering: .relaxed)
  }
  var byte = UInt8(truncatingIfNeeded: number)
  _ = unsafe write(signalWriteDescriptor.load(ordering: .relaxed), &byte, 1)
  guard isStopSignal else { return }
  let remainingCount = signalsUntilInterrupt.wrappingSubtract(1, ordering: .relaxed).newValue
  if remainingCount == 0 { Interruption.interruptRequests() }
}
