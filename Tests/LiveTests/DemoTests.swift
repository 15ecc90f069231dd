import TestSupport
import Testing

/// The script that `make demo` runs.
@Suite(.live) struct DemoTests {
  @Test(arguments: [".", ","]) func `the demo's clock works with any decimal sign`(sign: String) throws {
    // After `unset`, the variable is an ordinary one, so the test needs no installed locale.
    let script = #"source <(grep '^now()' "$0"); unset EPOCHREALTIME; EPOCHREALTIME=12\#(sign)089000; now"#
    let result = try Program("/bin/bash", ["-c", script, "\(TestEnvironment.repository)/Tests/Demo/demo"])
      .succeed()
    #expect(result.output == "12089\n")
  }
}
