internal import Glibc
internal import SystemSupport

/// Provides the pipes from commands to workq, and lets its owner create and close them while nothing waits for that.
///
/// A worker calls `closeUsedPipes()` and `restock()` after it has sent an ack, while the next task is on its way from
/// the broker. No pipe is used twice, because a process that an earlier command has left behind may still have it.
final class PipeSupply {
  typealias Ends = (read: Int32, write: Int32)

  /// Most commands need one pipe for stderr, and one for their result lines.
  private static let spareCount: Int = 2

  private var sparePipes: [Ends] = []
  private var usedDescriptors: [Int32] = []

  deinit {
    closeUsedPipes()
    for ends in sparePipes {
      close(ends.read)
      close(ends.write)
    }
  }

  /// Returns a new pipe whose read end is non-blocking; the caller must close both ends, or pass them to `discard(_:)`.
  func take() throws(SystemError) -> Ends {
    closeUsedPipes()
    if let ends = sparePipes.popLast() { return ends }
    return try Files.makePipe()
  }

  /// Takes over a descriptor, and closes it at the next `closeUsedPipes()` or `take()`.
  func discard(_ descriptor: Int32) { usedDescriptors.append(descriptor) }

  func closeUsedPipes() {
    while let descriptor = usedDescriptors.popLast() { close(descriptor) }
  }

  /// Creates the pipes for the next command; if that fails, `take()` tries again and reports the error.
  func restock() {
    while sparePipes.count < Self.spareCount, let ends = try? Files.makePipe() { sparePipes.append(ends) }
  }
}
