import Foundation
import TestSupport

/// Runs the simulator on the debug build of the program, with a limit of processor time for each of their processes.
///
/// The wall time says little: the simulator and its programs take turns, and on a busy machine each turn waits for a
/// processor. Only the watchdog of the test's pool limits the wall time.
func runSimulator(_ arguments: [String], processorSeconds: Int = 180) throws -> Program.Result {
  let limits = ["--cpu=\(processorSeconds):", "--core=0"]
  let simulator = try Program("/usr/bin/prlimit", limits + ["\(TestEnvironment.build)/simulate"] + arguments)
    .start()
  let result = try simulator.end(within: .infinity)
  guard result.status == 128 + SIGXCPU else { return result }
  // A simulator that is killed leaves its directory behind.
  try FileManager.default.removeItem(atPath: "\(TestEnvironment.build)/libSimulatedCalls.so.\(simulator.pid)")
  throw Program.Failed(
    message: "the simulation has used \(processorSeconds) s of processor time: \(result.output)")
}
