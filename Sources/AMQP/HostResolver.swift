internal import CSystem
internal import Glibc
internal import SystemSupport

/// Resolves a host name without blocking: if a name server is needed, getaddrinfo(3) runs on a thread of its own,
/// which is abandoned when it takes too long.
///
/// The thread and the caller share only this object. The thread makes `descriptor` readable after it has written the
/// result, and the caller reads that only afterwards.
@safe final class HostResolver {
  /// A socket's address.
  struct Endpoint: Equatable, Sendable {
    let family: Int32
    let socketType: Int32
    let address: [UInt8]
  }

  private let host: String
  private let port: UInt16
  private var lookupStatus = EAI_AGAIN
  private var resolvedEndpoints: [Endpoint] = []
  private var isDone = false
  /// Readable when the name is resolved; nil when that took no thread.
  private(set) var descriptor: Int32?

  init(host: String, port: UInt16) {
    (self.host, self.port) = (host, port)
    let isLocal = host == "localhost"
    resolve(flags: isLocal ? 0 : AI_NUMERICHOST)
    isDone = isLocal || lookupStatus == 0 || !startThread()
  }

  deinit { if let descriptor { close(descriptor) } }

  /// The host's addresses; nil while it is being resolved, until `deadline`.
  ///
  /// - Throws: `unresolvable`, `resourceShortage`.
  func endpoints(by deadline: Instant) throws(AMQPError) -> [Endpoint]? {
    if !isDone, let descriptor { isDone = isReady(descriptor, for: POLLIN) }
    guard isDone || deadline.hasPassed else { return nil }
    switch isDone ? lookupStatus : EAI_AGAIN {
    case 0: return resolvedEndpoints
    case EAI_AGAIN:
      throw AMQPError(
        .unresolvable, operation: "look up '\(host)'", detail: "no name server answered in time")
    case EAI_MEMORY:
      throw AMQPError(
        .resourceShortage, operation: "look up '\(host)'",
        detail: "there are no descriptors or memory left for it")
    case let code:
      throw AMQPError(
        .unresolvable, operation: "look up '\(host)'", detail: unsafe String(cString: gai_strerror(code)))
    }
  }

  /// - Returns: false when no thread could be created, so that there will be no result.
  private func startThread() -> Bool {
    lookupStatus = EAI_MEMORY
    let counter = csystem_event_counter()
    guard counter >= 0 else { return false }
    descriptor = counter
    let shared = unsafe Unmanaged.passRetained(self).toOpaque()
    var thread = pthread_t()
    let failure = unsafe pthread_create(
      &thread, nil,
      { shared in
        unsafe shared.map {
          unsafe Unmanaged<HostResolver>.fromOpaque($0).takeRetainedValue().runResolverThread()
        }
        return nil
      }, shared)
    guard failure == 0 else {
      unsafe Unmanaged<HostResolver>.fromOpaque(shared).release()
      // Old container engines forbid the system call for threads (clone3): the caller waits for the name server.
      if failure == EPERM { resolve(flags: 0) }
      return false
    }
    pthread_detach(thread)
    return true
  }

  private func runResolverThread() {
    // Signals are handled by the main thread.
    var all = sigset_t()
    unsafe sigfillset(&all)
    unsafe pthread_sigmask(SIG_BLOCK, &all, nil)
    resolve(flags: 0)
    if let descriptor { _ = unsafe write(descriptor, [1 as UInt64], 8) }
  }

  private func resolve(flags: Int32) {
    var hints = unsafe addrinfo()
    unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    unsafe hints.ai_flags = flags
    var first: UnsafeMutablePointer<addrinfo>?
    lookupStatus = unsafe getaddrinfo(host, String(port), &hints, &first)
    guard lookupStatus == 0, let first = unsafe first else { return }
    resolvedEndpoints = unsafe sequence(first: first) { unsafe $0.pointee.ai_next }.map {
      let bytes = unsafe UnsafeRawBufferPointer(start: $0.pointee.ai_addr, count: Int($0.pointee.ai_addrlen))
      return unsafe Endpoint(
        family: $0.pointee.ai_family, socketType: $0.pointee.ai_socktype, address: [UInt8](bytes))
    }
    unsafe freeaddrinfo(first)
  }
}
