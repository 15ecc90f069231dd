import Testing

/// Marks tests that start early, because they would otherwise still be running when all other tests have ended.
public struct LongTest: SuiteTrait, TestTrait {
  public let isRecursive = true
  let urgency: Int
}

/// Marks tests that `make test` leaves to `make test-slow`.
public struct SlowTest: TestTrait {}

extension Trait where Self == SlowTest {
  /// Marks a test outside `FaultTests` whose cases take more than ten seconds together.
  public static var slow: Self { SlowTest() }
}

/// Marks tests whose result may depend on the version of RabbitMQ.
public struct VersionDependence: SuiteTrait, TestTrait {
  public let isRecursive = true
}

extension Trait where Self == LongTest {
  /// Marks tests that wait for half a minute or more, so that they start before ordinary tests.
  public static var long: Self { LongTest(urgency: 1) }
  /// Marks serialized suites, which take as long as all their tests together, so that they start before `.long` tests.
  public static var longSerialized: Self { LongTest(urgency: 2) }
}

extension Trait where Self == VersionDependence {
  /// Marks tests that `make test-all` runs on every supported RabbitMQ, because their result may depend on the version.
  public static var everyVersion: Self { VersionDependence() }
}
