import Foundation

/// Settings that `make test` passes to the tests in environment variables.
public enum TestEnvironment {
  /// Whether the tests run with a private broker.
  static var hasBroker: Bool { ProcessInfo.processInfo.environment["WORKQ_TEST_BROKER"] != nil }
  /// Whether this run repeats only the version-dependent tests, on a further version of RabbitMQ.
  public static let runsOnlyVersionTests =
    ProcessInfo.processInfo.environment["WORKQ_TEST_ONLY_VERSION"] != nil
  /// Whether this run has only the tests with the trait `.slow`, or only the others; nil if it has both.
  static let runsSlowTests = ProcessInfo.processInfo.environment["WORKQ_TEST_SLOW"].map { $0 == "1" }
  /// Whether the tests run all their cases (`ALL=1`), and not only the cases that a change is most likely to break.
  public static let runsAll =
    ProcessInfo.processInfo.environment["ALL"].map { $0 != "" && $0 != "0" } ?? false
  /// The path of the `workq` binary under test.
  public static var binary: String { value("WORKQ_BINARY") }
  /// The directory that contains the test executable.
  public static let build = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    .deletingLastPathComponent().path
  /// Whether the programs were built with a sanitizer.
  ///
  /// A sanitizer intercepts system calls, and so conflicts with the simulation, which does the same.
  public static let isSanitized = build.contains("/address/") || build.contains("/thread/")
  /// Whether this is the build of `make coverage`.
  public static let measuresCoverage = build.contains(".build/coverage/")
  /// The variables that configure the sanitizer, which a program needs even if its test gives it a minimal environment.
  static let sanitizerOptions = ProcessInfo.processInfo.environment.filter {
    isSanitized && ["ASAN_OPTIONS", "TSAN_OPTIONS"].contains($0.key)
  }
  /// The root directory of the repository.
  public static let repository = URL(filePath: #filePath).deletingLastPathComponent()
    .deletingLastPathComponent().deletingLastPathComponent().path

  /// Returns the sorted names of the files with a suffix in a directory, as the cases of a test.
  ///
  /// The run ends if there are none, because a test without cases would pass.
  public static func fileNames(in directory: String, suffix: String = "") -> [String] {
    do {
      let names = try FileManager.default.contentsOfDirectory(atPath: directory).filter {
        $0.hasSuffix(suffix)
      }
      precondition(!names.isEmpty, "\(directory) has no file *\(suffix)")
      return names.sorted()
    } catch {
      fatalError("cannot list \(directory): \(error)")
    }
  }

  /// Returns the number in the environment variable `WORKQ_TEST_<name>`, or `usual` if there is none.
  ///
  /// To make a test longer, set the variable by hand; no target of `make` does.
  public static func count(_ name: String, _ usual: Int) -> Int {
    ProcessInfo.processInfo.environment["WORKQ_TEST_\(name)"].flatMap { Int($0) } ?? usual
  }

  static func value(_ name: String) -> String {
    guard let value = ProcessInfo.processInfo.environment[name] else {
      fatalError("\(name) is not set: run these tests with 'make test', which starts a private broker")
    }
    return value
  }
}
