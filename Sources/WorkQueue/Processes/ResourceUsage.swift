/// What a command has used, with the descendants that it has waited for, according to wait4(2).
package struct ResourceUsage: Equatable, Sendable {
  /// The processor time in user mode and in the kernel.
  package let cpuTime: Duration
  /// The peak resident memory of the largest process, in bytes.
  ///
  /// This is at least workq's own, because a child shares workq's memory until its exec(2).
  package let maxResidentBytes: Int
}
