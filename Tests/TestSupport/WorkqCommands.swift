/// Publishes the tasks with `workq publish --lines`.
public func publish(_ tasks: [String], to queue: String, at broker: Broker = .shared) throws {
  let input = Array((tasks.joined(separator: "\n") + "\n").utf8)
  try Program.workq("publish", "--lines", "-q", queue).at(broker).succeed(input: input)
}

/// Returns a program that runs `workq work` with a shell script as its command.
public func worker(_ queue: String, _ options: [String] = [], script: String) -> Program {
  Program.workq(["work", "-q", queue] + options + ["--", "sh", "-c", script])
}

/// Returns a program that runs a shell script, for tests that need redirections or pipes.
///
/// In the script, `$0` is the `workq` binary, `$1` is the queue, and `more` begins at `$2`.
public func shell(_ script: String, _ queue: String, _ more: String..., at broker: Broker = .shared)
  -> Program
{
  var program = Program.workq([]).at(broker)
  program.path = "/bin/sh"
  program.arguments = ["-c", script, TestEnvironment.binary, queue] + more
  return program
}
