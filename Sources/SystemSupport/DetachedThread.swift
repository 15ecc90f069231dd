internal import Glibc

private final class ThreadBody: Sendable {
  let run: @Sendable () -> Void

  init(_ run: @escaping @Sendable () -> Void) { self.run = run }
}

/// Starts a detached thread in which all signals are blocked, so that the main thread handles them.
///
/// - Returns: Why no thread could be created, or nil if the thread has started.
package func startDetachedThread(_ run: @escaping @Sendable () -> Void) -> SystemError? {
  // The thread inherits this mask.
  var allSignals = sigset_t()
  var previousMask = sigset_t()
  unsafe sigfillset(&allSignals)
  unsafe pthread_sigmask(SIG_SETMASK, &allSignals, &previousMask)
  defer { unsafe pthread_sigmask(SIG_SETMASK, &previousMask, nil) }
  var thread = pthread_t()
  let body = unsafe Unmanaged.passRetained(ThreadBody(run))
  let errorNumber = unsafe pthread_create(
    &thread, nil,
    { shared in
      unsafe shared.map { unsafe Unmanaged<ThreadBody>.fromOpaque($0).takeRetainedValue().run() }
      return nil
    }, body.toOpaque())
  if errorNumber == 0 { pthread_detach(thread) } else { unsafe body.release() }
  return errorNumber == 0 ? nil : SystemError(code: errorNumber)
}
