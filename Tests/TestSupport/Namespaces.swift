import Testing

/// Whether unshare(1) can make namespaces and mount in them, which even root cannot in an ordinary container.
private let canUnshare: Bool =
  (try? Program("/usr/bin/unshare", ["--pid", "--fork", "--mount-proc", "true"]).run())?.status == 0

extension Trait where Self == ConditionTrait {
  /// Skips a test where it cannot make mount and PID namespaces.
  public static var needsNamespaces: Self { .enabled(if: canUnshare, "namespaces are not permitted here") }
}
