internal import SystemSupport

/// The clock and the stop signal, as the spool and the calls see them.
///
/// The default values ask the system. A test replaces them to set the time, or to request a stop.
package struct PublishEnvironment {
  /// Returns the current time on the monotonic clock.
  var now: () -> Instant = { .now }
  /// Returns whether a signal has asked the process to stop.
  var isStopRequested: () -> Bool = { Signals.stopSignal != nil }

  package init() {}
}
