/// The only definition of workq's version.
///
/// The Makefile extracts the version from the text of this file, and a test compares the manual with it.
enum Version {
  // The Makefile's pattern does not allow a type annotation here.
  static let current = "3.3.0~dev"
}
