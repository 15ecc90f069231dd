internal import SystemSupport
internal import WorkQueue

/// Holds a command's output for `--json`, until the event for the task's result takes the output over.
final class CapturedOutput {
  /// The limit for each stream in an event, in bytes.
  static let maxBytesPerStream: Int = 16 << 20

  private struct RunOutput {
    var streams: [OutputStream: [UInt8]] = [:]
    var isTruncated: Bool = false
  }

  /// The output of a batch that has ended without a result, and whose tasks run again in smaller batches.
  private struct SplitBatch {
    let taskNumbers: Set<Int>
    let output: RunOutput
  }

  private var current: RunOutput = RunOutput()
  private var splitBatches: [SplitBatch] = []

  /// Sets the current output aside for whichever of these tasks ends first.
  func stash(forSplitBatch tasks: [HeldTask]) {
    guard !current.streams.isEmpty else { return }
    splitBatches.append(SplitBatch(taskNumbers: Set(tasks.map(\.number)), output: current))
    current = RunOutput()
  }

  /// Inserts the output of the split batches that contained a task before the current output.
  func restoreStashed(for task: HeldTask) {
    let batches = splitBatches.filter { $0.taskNumbers.contains(task.number) }
    guard !batches.isEmpty else { return }
    splitBatches.removeAll { $0.taskNumbers.contains(task.number) }
    let outputs = batches.map(\.output) + [current]
    current = RunOutput(isTruncated: outputs.contains(where: \.isTruncated))
    for output in outputs {
      for (stream, bytes) in output.streams { append(bytes[...], stream: stream) }
    }
  }

  /// Adds bytes to the current output, and discards what exceeds `maxBytesPerStream`.
  func append(_ bytes: ArraySlice<UInt8>, stream: OutputStream) {
    let fittingBytes = bytes.prefix(Self.maxBytesPerStream - (current.streams[stream]?.count ?? 0))
    current.streams[stream, default: []] += fittingBytes
    if fittingBytes.count < bytes.count { current.isTruncated = true }
  }

  /// Moves the current output into the event for the task that has ended.
  func move(to object: inout JSONObject) {
    for (stream, bytes) in current.streams where !bytes.isEmpty {
      // Truncation may have split a character, which would turn the whole text into base64.
      let content =
        bytes.count == Self.maxBytesPerStream ? bytes[...].droppingIncompleteLastCharacter : bytes
      switch stream {
      case .stdout: object.setBytes(content, textKey: .stdout, base64Key: .stdoutBase64)
      case .stderr: object.setBytes(content, textKey: .stderr, base64Key: .stderrBase64)
      }
    }
    if current.isTruncated { object[.truncated] = true }
    current = RunOutput()
  }
}
