/// How many unacked deliveries the worker wants from a queue.
enum Demand: Equatable {
  /// The worker wants no subscription.
  case nothing
  case upTo(UInt16)
  case unlimited

  /// Creates the demand for a prefetch count of `basic.qos`, where zero means no limit.
  init(prefetch: UInt16) { self = prefetch == 0 ? .unlimited : .upTo(prefetch) }
}
