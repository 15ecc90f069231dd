internal import AMQP

extension Queue {
  /// Returns the declaration of an exclusive queue with a random name that the workers of `workQueue` may use.
  ///
  /// The name is `QUEUE.worker.` and eight hexadecimal digits, which the documented permissions of workers allow.
  static func makeExclusive(forWorkQueue workQueue: String) -> Queue {
    let eightHexDigits: ClosedRange<UInt32> = 0x1000_0000...0xffff_ffff
    let suffix = String(UInt32.random(in: eightHexDigits), radix: 16)
    // The type is explicit because the virtual host may have another default type.
    var queue = Queue(name: "\(workQueue).worker.\(suffix)", arguments: ["x-queue-type": .text("classic")])
    queue.isDurable = false
    queue.isExclusive = true
    return queue
  }
}
