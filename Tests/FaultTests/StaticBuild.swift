import Foundation
import Testing

extension Trait where Self == ConditionTrait {
  /// Skips a test if the program was built with `LINK=dynamic`.
  static var needsStaticBuild: Self {
    .disabled(if: ProcessInfo.processInfo.environment["LINK"] == "dynamic", "the program is not static")
  }
}
