internal import CRabbitMQ
internal import Glibc
internal import SystemSupport

/// Memory for the C structures that are passed to rabbitmq-c, all of which stays valid until `recycle()`.
///
/// This wraps rabbitmq-c's own pool, which reuses its pages, so that a publish allocates nothing once the pool has
/// grown.
@safe
struct MemoryPool: ~Copyable {
  private static let pageSize: Int = 4096

  private var pool: amqp_pool_t = unsafe amqp_pool_t()

  init() {
    unsafe init_amqp_pool(&pool, Self.pageSize)
  }

  deinit {
    var mutablePool = unsafe pool
    unsafe empty_amqp_pool(&mutablePool)
  }

  mutating func recycle() {
    unsafe recycle_amqp_pool(&pool)
  }

  /// Returns uninitialized memory for `count` values of a C type.
  mutating func allocate<Value>(count: Int, of type: Value.Type) -> UnsafeMutablePointer<Value> {
    guard count > 0, let memory = unsafe amqp_pool_alloc(&pool, count * MemoryLayout<Value>.stride) else {
      precondition(count == 0, "out of memory")
      // A pointer to no values is never dereferenced, so any aligned address will do.
      return unsafe UnsafeMutablePointer(bitPattern: MemoryLayout<Value>.alignment).unsafelyUnwrapped
    }
    return unsafe memory.bindMemory(to: type, capacity: count)
  }

  /// Runs one of rabbitmq-c's decoders on `encoded`, and returns its result, or nil if the bytes are malformed.
  mutating func decode<Value>(
    _ encoded: [UInt8], as type: Value.Type,
    _ decoder: (
      UnsafeMutablePointer<amqp_pool_t>, amqp_bytes_t, UnsafeMutablePointer<UnsafeMutableRawPointer?>
    ) -> Int32
  ) -> Value? {
    let bytes = unsafe bytes(encoded)
    var decoded: UnsafeMutableRawPointer?
    let status = unsafe decoder(&pool, bytes, &decoded)
    guard status >= 0 else { return nil }
    return unsafe decoded?.load(as: type)
  }

  /// Copies bytes into the pool.
  mutating func bytes(_ bytes: some Collection<UInt8>) -> amqp_bytes_t {
    let copy = unsafe allocate(count: bytes.count, of: UInt8.self)
    _ = unsafe UnsafeMutableBufferPointer(start: copy, count: bytes.count).initialize(fromContentsOf: bytes)
    return unsafe amqp_bytes_t(len: bytes.count, bytes: copy)
  }

  /// Copies a string into the pool, and restores the bytes that `String(octets:)` has escaped.
  mutating func bytes(_ text: String) -> amqp_bytes_t {
    let copy = unsafe bytes(text.utf8)
    return unsafe copy.mayContainEscapedOctets ? bytes(text.octets) : copy
  }

  /// Copies a string into the pool, after checking that it fits into an AMQP short string.
  ///
  /// - Throws: `tooLarge`, whose detail calls the string `description`.
  mutating func shortString(
    _ text: String, describedAs description: String = "the queue's name"
  ) throws(AMQPError) -> amqp_bytes_t {
    try AMQPError.checkShortString(text, describedAs: description)
    return unsafe bytes(text)
  }
}

extension amqp_bytes_t {
  private var buffer: UnsafeRawBufferPointer { unsafe UnsafeRawBufferPointer(start: bytes, count: len) }

  /// The bytes, copied out of the library's memory.
  var array: [UInt8] { unsafe [UInt8](buffer) }

  /// The bytes as a string, in which bytes that are not UTF-8 are escaped as in `String(octets:)`.
  var text: String {
    guard unsafe len > 0 else { return "" }
    // Decoding replaces invalid UTF-8, which the comparison then detects. Validating the bytes first would take a tenth
    // of a worker's time.
    let text = unsafe String(decoding: buffer, as: UTF8.self)
    return unsafe isEqual(to: text) && !mayContainEscapedOctets ? text : String(octets: array)
  }

  /// Returns whether the bytes are exactly the UTF-8 of `text`.
  func isEqual(to text: String) -> Bool {
    unsafe text.utf8.withContiguousStorageIfAvailable {
      unsafe $0.count == len && $0.baseAddress.map { unsafe memcmp($0, bytes, len) == 0 } ?? true
    } ?? false
  }

  /// Whether the bytes may contain a character that escapes a byte.
  ///
  /// This uses memchr(3), because searching the `String` would take a fifth of the time of a publish.
  fileprivate var mayContainEscapedOctets: Bool {
    unsafe len > 0 && memchr(bytes, Int32(String.escapeLeadByte), len) != nil
  }
}
