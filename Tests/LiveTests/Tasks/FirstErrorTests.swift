import Foundation
import TestSupport
import Testing

/// Lets retries fail on what the first attempt has left, and looks for the cause with `failed` and `peek`.
@Suite(.live) struct FirstErrorTests {
  private static let queueTypes = ["classic", "quorum"]
  private static let work = "workq work q --drain --wait-for-retries --retry-delay 100ms --max-attempts 3"

  /// Returns a script that publishes the tasks to the queue `q`, and parks them with `job`, in which `$1` is the task.
  private func park(_ tasks: String, type: String, options: String = "", job: String) -> String {
    """
    cat >job <<'END'
    \(job)
    END
    workq declare q --type \(type) >&2
    printf '%s\\n' \(tasks) | workq publish --lines -q q
    \(Self.work) \(options) --argument -- sh job || test $? = 1
    """
  }

  /// Returns a job whose first attempt runs `firstAttempt`, and whose other attempts fail with "File exists".
  private static func leavingDirectory(_ firstAttempt: String) -> String {
    #"mkdir "$1" 2>/dev/null || { echo File exists >&2; exit 1; }; \#(firstAttempt)"#
  }

  private static let failingToConnect = leavingDirectory(#"echo "cannot connect for $1" >&2; exit 7"#)

  /// Expects `failed`, its JSON and `peek` to show this first error for the task "a", which `parking` parks.
  private func expectFirstError(_ firstError: String, after parking: String) throws {
    let result = try OwnVirtualHost().sh(
      """
      \(parking)
      workq failed q | tail -n +3
      workq failed q --json | jq -r '.sample.first_error, .samples[].first_error'
      workq peek q.failed | grep -e 'first attempt' -e first-error | tr -s ' '
      """)
    #expect(
      result.outputLines == [
        "    1    'a': File exists", "           first attempt: \(firstError)", firstError, firstError,
        " first attempt \(firstError)",
      ])
  }

  @Test(arguments: queueTypes)
  func `failed and peek show the first error if the retries fail on leftovers`(type: String) throws {
    let parking = park("a", type: type, job: Self.failingToConnect)
    try expectFirstError("exit status 7: cannot connect for a", after: parking)
  }

  @Test(arguments: queueTypes) func `a timeout is kept as the first error`(type: String) throws {
    // Only the first attempt has a time limit, so that a busy machine cannot change the last error.
    let firstAttempt = """
      workq declare q --type \(type) >&2; workq publish --quiet -q q a; mkdir a
      workq work q --count 1 --timeout 100ms --retry-delay 100ms -- sleep 600
      echo '\(Self.failingToConnect)' >job
      workq work q --count 1 --max-attempts 2 --argument -- sh job || test $? = 1
      """
    try expectFirstError("timed out after 0.1 s", after: firstAttempt)
  }

  @Test(arguments: queueTypes) func `an unchanged error appears once`(type: String) throws {
    let result = try OwnVirtualHost().sh(
      """
      \(park("a", type: type, job: "echo no room >&2; exit 1"))
      workq peek q.failed --json | jq -r '.headers["x-workq-first-error"]'
      workq failed q | grep -c 'no room'
      workq peek q.failed | grep -c 'no room'
      workq failed q --json | jq '.sample | has("first_error")'
      """)
    #expect(result.outputLines == ["exit status 1: no room", "1", "1", "false"])
  }

  @Test(arguments: queueTypes) func `two causes behind one last error both appear`(type: String) throws {
    let result = try OwnVirtualHost().sh(
      """
      \(park("p404 p503", type: type, job: Self.leavingDirectory(#"echo "error: ${1#p}" >&2; exit 22"#)))
      workq failed q | grep -o 'first attempt.*' | sort
      workq failed q --list --json | jq -r '.headers["x-workq-first-error"]' | sort
      """)
    let causes = ["exit status 22: error: 404", "exit status 22: error: 503"]
    #expect(result.outputLines == causes.map { "first attempt: \($0)" } + causes)
  }

  /// Returns a script that parks seven tasks in their order, whose last errors have different causes and whose first errors are `cause`.
  private func parkSevenLeftovers(type: String, cause: String) -> String {
    let job = #"mkdir "$1" 2>/dev/null || { echo "part ${1#d} exists" >&2; exit 1; }; \#(cause) >&2; exit 7"#
    return park("d1 d2 d3 d4 d5 d6 d7", type: type, job: job)
  }

  @Test(arguments: queueTypes)
  func `the hint leads to a first error that only the oldest tasks have`(type: String) throws {
    let cause = "case $1 in d[12]) echo disk quota exceeded ;; *) echo cannot connect to db ;; esac"
    let result = try OwnVirtualHost().sh(
      """
      \(parkSevenLeftovers(type: type, cause: cause))
      workq failed q >report
      grep -o 'quota\\|other [a-z ]*[a-z]' report
      workq $(sed -n 's/.*first errors (see \\(.*\\))$/\\1/p' report) | grep -c 'first attempt.*disk quota exceeded'
      """)
    #expect(result.outputLines == ["other errors", "other first errors", "2"])
  }

  @Test(arguments: queueTypes)
  func `there is no hint to peek if the omitted tasks have the first errors of the samples`(type: String)
    throws
  {
    let result = try OwnVirtualHost().sh(
      """
      \(parkSevenLeftovers(type: type, cause: "echo cannot connect to db"))
      workq failed q | grep -o 'other.*'
      """)
    #expect(result.outputLines == ["other errors (to see all, add --list)"])
  }

  @Test(arguments: queueTypes)
  func `--grep and --list have only the last error of a task with a first error`(type: String) throws {
    let result = try OwnVirtualHost().sh(
      """
      \(park("a", type: type, job: Self.failingToConnect))
      workq purge q.failed --grep 'cannot connect' --force >&2
      workq peek q.failed --grep 'File exists' | grep -c 'cannot connect'
      workq failed q --list | tail -n +2 | grep -o "'a'.*\\|first.*"
      """)
    #expect(result.outputLines == ["1", "'a': File exists"])
  }

  /// The task "b" first fails in a trial run, which uses no attempt, so that its next run is "attempt 1" again.
  @Test(arguments: queueTypes) func `a trial run keeps the first error`(type: String) throws {
    let job = """
      echo >>"$1.runs"; run=$(wc -l <"$1.runs")
      echo "run $run of $1" >&2
      [ "$run" -lt 3 ] || exit 65
      exit 1
      """
    let result = try OwnVirtualHost().sh(
      """
      cat >job <<'END'
      \(job)
      END
      workq declare q --type \(type) >&2; printf 'a\\nb\\n' | workq publish --lines -q q
      workq work q --count 6 --prefetch 1 --pause-after 1 --retry-delay 100ms --argument -- sh job || test $? = 1
      workq failed q --list --json | jq -r '.headers["x-workq-first-error"]' | sort
      """)
    #expect(result.error.contains("the trial run failed"), "\(result.error)")
    #expect(result.outputLines == ["exit status 1: run 1 of a", "exit status 1: run 1 of b"])
  }

  @Test(arguments: queueTypes) func `retry forgets the first error`(type: String) throws {
    let printFirstError = #"workq peek q --all --json | jq -r '.headers["x-workq-first-error"]'"#
    let result = try OwnVirtualHost().sh(
      """
      \(park("a", type: type, job: Self.failingToConnect))
      \(printFirstError)
      workq retry q >&2
      \(printFirstError)
      \(Self.work) --argument -- sh job || test $? = 1
      \(printFirstError)
      """)
    #expect(
      result.outputLines == ["exit status 7: cannot connect for a", "null", "exit status 1: File exists"])
  }
}
