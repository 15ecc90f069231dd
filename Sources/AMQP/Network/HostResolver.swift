internal import CSystem
internal import Glibc
internal import Synchronization
internal import SystemSupport

/// Resolves a host name without blocking.
///
/// If a name server is needed, getaddrinfo(3) runs on a thread of its own, which is abandoned if it takes too long. The
/// thread and the caller share only this object. The thread sets `isDone` after it has stored the result, and the caller
/// reads the result only after it has seen that. `descriptor` only wakes the caller, because poll(2) orders no memory.
///
/// Where `NameServices` needs it, a `GetentLookup` comes first, and the thread starts only if that finds no address.
@safe final class HostResolver: @unchecked Sendable {
  /// One address of a host, as socket(2) and connect(2) need it.
  struct Endpoint: Equatable, Sendable {
    let family: Int32
    let socketType: Int32
    /// The bytes of the `sockaddr`.
    let address: [UInt8]
  }

  /// Whether a thread is resolving the name.
  private enum ThreadStart { case started, failed }

  private let host: String
  private let port: UInt16
  /// The result of getaddrinfo(3), which is 0 or an `EAI_` code.
  private var lookupStatus: Int32 = EAI_AGAIN
  private var resolvedEndpoints: [Endpoint] = []
  /// Whether the result is final, so that the caller may read it.
  private let isDone: Atomic<Bool> = Atomic(false)
  /// An eventfd(2) that becomes readable when the thread has finished, or nil if no thread was needed.
  private var threadDescriptor: Int32?
  private var getent: GetentLookup?
  /// The options for the runs of getent that are still to be tried.
  private var untriedGetentOptions: [[String]] = []

  init(host: String, port: UInt16) {
    self.host = host
    self.port = port
    // Neither localhost nor an IP address needs a name server.
    let isLocal = host == "localhost"
    if isLocal { NameServices.restrictToBuiltInSources() }
    resolve(host, flags: isLocal ? 0 : AI_NUMERICHOST)
    if isLocal || lookupStatus == 0 {
      isDone.store(true, ordering: .releasing)
      return
    }
    NameServices.restrictToBuiltInSources()
    if NameServices.needsGetent {
      // By default, getent omits 127.0.0.1 while the machine has no other IPv4 address. An old getent lacks the option.
      untriedGetentOptions = [["--no-addrconfig"], []]
    }
    startNextLookup()
  }

  deinit { if let threadDescriptor { close(threadDescriptor) } }

  /// The descriptor that becomes readable when `pollEndpoints(by:)` should be called, which that call can change.
  var descriptor: Int32? { getent?.descriptor ?? threadDescriptor }

  /// Checks whether the look-up has finished, and returns the host's addresses, or nil while it is still running.
  ///
  /// - Throws: `unresolvable`, also if the look-up has not finished by `deadline`, or `resourceShortage`.
  func pollEndpoints(by deadline: Instant) throws(AMQPError) -> [Endpoint]? {
    if let addresses = getent?.pollAddresses() {
      getent = nil
      for address in addresses { resolve(address, flags: AI_NUMERICHOST) }
      if !resolvedEndpoints.isEmpty { return resolvedEndpoints }
      startNextLookup()
    }
    let hasResult = isDone.load(ordering: .acquiring)
    guard hasResult || deadline.hasPassed else { return nil }
    getent = nil
    let operation: String = "look up '\(host)'"
    switch hasResult ? lookupStatus : EAI_AGAIN {
    case 0: return resolvedEndpoints
    case EAI_AGAIN:
      throw AMQPError(.unresolvable, operation: operation, detail: "no name server answered in time")
    case EAI_MEMORY:
      throw AMQPError(
        .resourceShortage, operation: operation, detail: "there are no descriptors or memory left for it")
    case let code:
      throw AMQPError(.unresolvable, operation: operation, detail: unsafe String(cString: gai_strerror(code)))
    }
  }

  private func startNextLookup() {
    if !untriedGetentOptions.isEmpty {
      getent = GetentLookup(host: host, options: untriedGetentOptions.removeFirst())
      guard getent == nil else { return }
    }
    let start = startThread()
    if start == .failed { isDone.store(true, ordering: .releasing) }
  }

  /// Starts the thread that resolves the name.
  ///
  /// If no thread can be started, `lookupStatus` is final when this method returns.
  private func startThread() -> ThreadStart {
    // This status remains if there is no descriptor or no thread for the look-up.
    lookupStatus = EAI_MEMORY
    let counter = csystem_event_counter()
    guard counter >= 0 else { return .failed }
    threadDescriptor = counter
    let startError = startDetachedThread { self.runResolverThread() }
    // Old container engines refuse clone3(2), which creates threads, with EPERM (`HostTests`). The name is then resolved
    // on this thread, which blocks until the name server responds.
    if startError?.code == EPERM { resolve(host, flags: 0) }
    return startError == nil ? .started : .failed
  }

  private func runResolverThread() {
    resolve(host, flags: 0)
    isDone.store(true, ordering: .releasing)
    if let threadDescriptor { _ = unsafe write(threadDescriptor, [1 as UInt64], MemoryLayout<UInt64>.size) }
  }

  /// Calls getaddrinfo(3), stores its status, and adds its addresses to `resolvedEndpoints`.
  private func resolve(_ name: String, flags: Int32) {
    var hints = unsafe addrinfo()
    unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    unsafe hints.ai_flags = flags
    var first: UnsafeMutablePointer<addrinfo>?
    lookupStatus = unsafe getaddrinfo(name, String(port), &hints, &first)
    guard lookupStatus == 0, let first = unsafe first else { return }
    resolvedEndpoints += unsafe sequence(first: first) { unsafe $0.pointee.ai_next }.map {
      let bytes = unsafe UnsafeRawBufferPointer(start: $0.pointee.ai_addr, count: Int($0.pointee.ai_addrlen))
      return unsafe Endpoint(
        family: $0.pointee.ai_family, socketType: $0.pointee.ai_socktype, address: [UInt8](bytes))
    }
    unsafe freeaddrinfo(first)
  }
}
