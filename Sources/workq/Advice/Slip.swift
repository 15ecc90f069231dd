/// An operand that was probably not meant as one, such as the beginning of a comment.
///
/// If the command line is refused for any reason, the slip replaces the advice, because that reason usually is its
/// consequence. A slip that is not fatal leaves the reason in the message.
struct Slip: Equatable {
  let reason: String
  let advice: String
  /// Whether the slip alone makes workq refuse the command line; otherwise, it is a warning.
  let isFatal: Bool

  var message: String { "\(reason) (\(advice))".withoutPasswords }
}
