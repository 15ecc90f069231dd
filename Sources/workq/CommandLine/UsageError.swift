/// An error in the command line, with what is wrong and, if known, what is accepted instead.
struct UsageError: Error, Equatable {
  let reason: String
  let advice: String?

  init(_ reason: String, advice: String? = nil) {
    self.reason = reason
    self.advice = advice
  }
}

/// Throws a `UsageError` with the reason and the advice if the condition is true.
func throwUsageError(
  if isWrong: Bool, reason: @autoclosure () -> String, advice: String? = nil
) throws(UsageError) {
  if isWrong { throw UsageError(reason(), advice: advice) }
}
