internal import Glibc
internal import SystemSupport

/// The stdout and stderr of one process, which workq reads and forwards to its own outputs.
///
/// Depending on the `OutputMode`, the output is streamed while the command runs, or buffered until the command has
/// exited. In both cases, `drain(byteBudget:into:)` forwards what remains after the exit. With a `file`, nothing is
/// forwarded.
final class CommandOutput {
  /// Receives the output that is forwarded.
  typealias Sink = (OutputStream, ArraySlice<UInt8>) -> Void

  /// How far a call that forwards output has got.
  enum ForwardResult {
    /// Nothing is left to forward.
    case complete
    /// The byte budget is used up, or workq's own output is not writable.
    case incomplete
  }

  /// A pipe or pseudo-terminal to which the command writes.
  private struct Source {
    let stream: OutputStream
    /// Both ends of the channel.
    ///
    /// workq keeps the write end open, too. Otherwise the end of file would wake the event loop just before the command
    /// has exited.
    let ends: (read: Int32, write: Int32)
    /// Prefixes the lines; nil unless the mode is `tagged`.
    var lineTagger: LineTagger?
    /// Holds the output until the command has exited; nil if the output is streamed.
    var buffer: CommandOutputBuffer?
    /// The number of bytes that were forwarded since the command exited, which is also the read offset in `buffer`.
    var forwardedByteCount: Int = 0
    /// Whether workq's own output was not writable at the last attempt to forward this source.
    var isBlocked: Bool = false
  }

  /// The limit for output that is published as a message, in bytes; a task with a larger output is parked.
  ///
  /// This is the default `max_message_size` of RabbitMQ 4.
  static let maxCapturedStdoutSize: Int = 16 << 20
  /// How much of a captured stdout is stored; the additional byte shows that the output has exceeded its limit.
  private static let maxStoredStdoutSize: Int = maxCapturedStdoutSize + 1
  /// The limit for the bytes that are forwarded in one turn of the event loop, so that a flood delays nothing else.
  static let maxBytesPerTurn: Int = 1 << 18
  /// The capacity to which any command can enlarge its pipe, and so the limit for what it can leave there at its exit.
  private static let maxPipeCapacity: Int = 1 << 20
  /// The size of one read whose bytes need not be written to workq's own output at once.
  private static let readSize: Int = 65_536

  /// The file that gets all output, in the mode `files`.
  let file: OutputFile?
  private let mode: OutputMode
  private let pipes: PipeSupply
  private let relay: OutputRelay = .standard
  /// The open channels, in the order in which they are drained.
  private var sources: [Source] = []
  /// The command's stdout if it is captured for `capturedStdout(upTo:)`, and so is never forwarded.
  private let stdoutBuffer: CommandOutputBuffer?
  private var isCollectionFinished: Bool = false
  /// Gets the bytes of stderr that are forwarded, mixed with stdout if one channel has both.
  private var stderrRecorder: StderrRecorder = StderrRecorder()

  /// Opens the channels for one process; `number` is the prefix of tagged lines.
  ///
  /// With `capturesStdout`, stdout is not forwarded in any mode, but collected for `capturedStdout(upTo:)`.
  init(
    _ mode: OutputMode, number: Int, temporaryDirectory: String, pipes: PipeSupply,
    capturesStdout: Bool = false, file: OutputFile? = nil
  ) throws(SystemError) {
    self.file = file
    self.mode = mode
    self.pipes = pipes
    stdoutBuffer =
      capturesStdout
      ? CommandOutputBuffer(temporaryDirectory: temporaryDirectory, maxSize: Self.maxStoredStdoutSize) : nil
    // Fail before the command starts. Otherwise it would do its work, and its output would be lost.
    let mayNeedDisk = capturesStdout || (!isStreamed && file == nil)
    if mayNeedDisk, Files.isDiskFull(temporaryDirectory) { throw SystemError(code: ENOSPC) }
    if capturesStdout {
      sources.append(Source(stream: .stdout, ends: try pipes.take(), buffer: stdoutBuffer))
    }
    if file != nil {
      // One channel for both outputs keeps the order of the writes.
      sources.append(Source(stream: capturesStdout ? .stderr : .stdout, ends: try pipes.take()))
      return
    }
    if mode == .passthrough {
      if let ends = try relay.openChannel(pipes: pipes) {
        sources.append(Source(stream: relay.stream, ends: ends))
      }
      return
    }
    for stream in capturesStdout ? [.stderr] : [OutputStream.stdout, .stderr] {
      var source = Source(stream: stream, ends: try pipes.take())
      if mode == .tagged {
        source.lineTagger = LineTagger(number: number)
      } else {
        let maxSize: Int = mode == .captured && stream == .stdout ? Self.maxStoredStdoutSize : .max
        source.buffer = CommandOutputBuffer(temporaryDirectory: temporaryDirectory, maxSize: maxSize)
      }
      sources.append(source)
    }
  }

  deinit {
    for source in sources {
      close(source.ends.read)
      close(source.ends.write)
    }
  }

  // MARK: Queries

  /// The descriptors that become the command's stdout and stderr; workq's own where there is no channel.
  var writeEnds: (stdout: Int32, stderr: Int32) {
    let stdout = sources.first { $0.stream == .stdout }
    // The stream of this source is `stdout` if both outputs share one channel.
    let stderr = sources.last { !isCapturedStdout($0.buffer) }
    return (stdout?.ends.write ?? STDOUT_FILENO, stderr?.ends.write ?? STDERR_FILENO)
  }

  /// Whether the command's stdout is a pseudo-terminal of workq, on which nobody can type.
  var isStdoutPseudoTerminal: Bool {
    relay.isTerminal && mode == .passthrough && stdoutBuffer == nil && writeEnds.stdout != STDOUT_FILENO
  }

  var stderrExcerpt: StderrExcerpt { stderrRecorder.excerpt }
  var readEnds: [Int32] { sources.map(\.ends.read) }
  /// Whether buffered output was lost because it could not be written to the disk.
  var isTruncated: Bool { sources.contains { $0.buffer?.isTruncated == true } }
  /// The number of bytes of a captured stdout that are stored.
  var capturedStdoutSize: Int { stdoutBuffer?.size ?? 0 }
  /// Whether `drain(byteBudget:into:)` cannot continue until workq's own output is writable.
  var isDrainBlocked: Bool { sources.first?.isBlocked == true }
  /// Whether any channel is not read until workq's own output, or the file, accepts more.
  var isAnySourceBlocked: Bool { file?.isFull == true || sources.contains(where: \.isBlocked) }
  /// Whether the file should be complete in a moment, which is worth waiting for after `finishCollecting()`.
  var awaitsFile: Bool { file?.isClosedOrStalled == false }

  /// Whether output is forwarded while the command runs.
  private var isStreamed: Bool { mode == .tagged || mode == .passthrough }

  /// Returns up to `maxCount` bytes of the command's stdout; nothing if stdout is not captured.
  func capturedStdout(upTo maxCount: Int) -> [UInt8] {
    stdoutBuffer?.contents(from: 0, maxCount: maxCount) ?? []
  }

  private func isCapturedStdout(_ buffer: CommandOutputBuffer?) -> Bool {
    stdoutBuffer != nil && buffer === stdoutBuffer
  }

  // MARK: While the command runs

  /// Stores up to this many bytes of a captured stdout, and one more as a sign of excess; call this before the first read.
  func setStdoutLimit(_ maxSize: Int) {
    assert(capturedStdout(upTo: 1).isEmpty, "no output has been read, so none has been discarded")
    stdoutBuffer?.maxSize = maxSize + 1
  }

  /// Makes the event loop wait for each channel to be readable or, if it is blocked, for workq's output to be writable.
  ///
  /// After `finishCollecting()`, the loop only waits for the output on which `drain(byteBudget:into:)` is blocked.
  func watch(on loop: inout EventLoop) {
    guard file?.isFull != true else { return }
    for source in isCollectionFinished ? sources.prefix(1) : sources[...] {
      if source.isBlocked {
        loop.watch(source.stream.rawValue, forReading: false, forWriting: true)
      } else if !isCollectionFinished {
        loop.watch(source.ends.read)
      }
    }
  }

  /// Calls `readAvailable(into:)` if a descriptor of `watch(on:)` is ready.
  func readIfReady(_ ready: DescriptorSet, into sink: Sink) {
    let isReady = sources.contains { ready.contains($0.isBlocked ? $0.stream.rawValue : $0.ends.read) }
    if isReady { readAvailable(into: sink) }
  }

  /// Reads a bounded part of what the command has written, and buffers or forwards it.
  func readAvailable(into sink: Sink) {
    guard file == nil else {
      for source in sources { collect(source, upTo: Self.maxBytesPerTurn) }
      return
    }
    for index in sources.indices.reversed() {
      if sources[index].buffer != nil {
        collect(sources[index], upTo: Self.maxBytesPerTurn)
      } else {
        var byteBudget = Self.maxBytesPerTurn
        _ = forward(sourceAt: index, byteBudget: &byteBudget, into: sink)
      }
    }
  }

  /// Moves up to a number of readable bytes of a channel to the file and to the channel's buffer, if there is either.
  private func collect(_ source: Source, upTo maxCount: Int) {
    guard file != nil || source.buffer != nil else { return }
    for _ in 0..<maxCount / Self.readSize {
      let bytes = Files.read(Self.readSize, from: source.ends.read)
      file?.append(bytes)
      if let buffer = source.buffer { buffer.append(bytes) } else { stderrRecorder.append(bytes) }
      if bytes.count < Self.readSize { return }
    }
  }

  // MARK: After the command has exited

  /// Moves what the command has left in its pipes into the buffers or the file; later output is not collected.
  func finishCollecting() {
    guard !isCollectionFinished else { return }
    for source in sources { collect(source, upTo: Self.maxPipeCapacity) }
    file?.close()
    isCollectionFinished = true
  }

  /// Clears `isDrainBlocked` if workq's own output has become writable.
  func unblockIfWritable(_ ready: DescriptorSet) {
    if isDrainBlocked, ready.contains(sources[0].stream.rawValue) { sources[0].isBlocked = false }
  }

  /// Forwards a part of the remaining output, subtracts its size from `byteBudget`, and closes the finished channels.
  ///
  /// Call this until the result is `complete`. A streamed channel is closed after `maxPipeCapacity` bytes at the
  /// latest, because further bytes were written after the command's exit.
  func drain(byteBudget: inout Int, into sink: Sink) -> ForwardResult {
    finishCollecting()
    while !sources.isEmpty {
      if file != nil || isCapturedStdout(sources[0].buffer) {
        closeFirstSource()
        continue
      }
      if isStreamed { byteBudget = min(byteBudget, Self.maxPipeCapacity - sources[0].forwardedByteCount) }
      let previousBudget = byteBudget
      let result = forward(sourceAt: 0, byteBudget: &byteBudget, into: sink)
      sources[0].forwardedByteCount += previousBudget - byteBudget
      let hasForwardedFullPipe = isStreamed && sources[0].forwardedByteCount >= Self.maxPipeCapacity
      guard result == .complete || hasForwardedFullPipe else { return .incomplete }

      // Complete the last line, so that the next task's output begins on a new line.
      var trailer = sources[0].lineTagger?.finish() ?? []
      if mode == .grouped, sources[0].buffer?.lacksTrailingNewline == true { trailer = [UInt8(ascii: "\n")] }
      if !trailer.isEmpty { sink(sources[0].stream, trailer[...]) }
      closeFirstSource()
    }
    return .complete
  }

  /// Closes all channels without draining them; cat(1) takes over each channel that still has a writer.
  func detach() {
    while !sources.isEmpty { closeFirstSource() }
  }

  /// Closes the first channel, and hands it to cat(1) if another process still has its write end.
  ///
  /// Processes that outlive the command, such as daemons with a session of their own, may still write to the channel,
  /// and would die of SIGPIPE without a reader. cat(1) reads until the last writer has ended, even after workq's exit.
  /// It copies a streamed channel to workq's stderr, and a buffered channel to `/dev/null`. For a `file`, tee(1) takes the
  /// place of cat(1), because tee(1) opens the file itself, and opening it here could block.
  private func closeFirstSource() {
    let source = sources.removeFirst()
    close(source.ends.write)
    defer { pipes.discard(source.ends.read) }
    // poll(2) reports POLLHUP for a channel without a writer, even if no event is requested.
    let hasWriter = !SystemSupport.isReady(source.ends.read, for: 0)
    guard hasWriter else { return }
    let nullDevice = unsafe open("/dev/null", O_WRONLY | O_CLOEXEC)
    defer { close(nullDevice) }
    // Clear O_NONBLOCK, so that cat(1) waits for more output.
    _ = fcntl(source.ends.read, F_SETFL, 0)
    let destination = file == nil && source.buffer == nil ? STDERR_FILENO : nullDevice
    let words = file.map { [Array("tee".utf8), Array("-a".utf8), $0.path.bytes] } ?? [Array("cat".utf8)]
    _ = try? Spawner(programName: words[0]).spawn(
      words.flatMap { $0 + [0] }, environment: [], descriptors: [source.ends.read, destination, nullDevice])
  }

  // MARK: Forwarding

  /// Forwards the buffer or the readable bytes of a source, and subtracts their number from `byteBudget`.
  private func forward(sourceAt index: Int, byteBudget: inout Int, into sink: Sink) -> ForwardResult {
    let stream = sources[index].stream
    let readEnd = sources[index].ends.read
    var offset = sources[index].forwardedByteCount
    // In the mode `captured`, the sink stores stdout instead of writing it, and so cannot block.
    let isWrittenAtOnce = mode != .captured || stream == .stderr
    let writableSize = sources[index].lineTagger?.maxChunkSize ?? OutputRelay.chunkSize
    let chunkSize = isWrittenAtOnce ? writableSize : Self.readSize
    if mode == .passthrough { relay.copyTerminalSize(to: readEnd) }
    while byteBudget > 0 {
      sources[index].isBlocked = isWrittenAtOnce && !SystemSupport.isReady(stream.rawValue, for: POLLOUT)
      if sources[index].isBlocked { return .incomplete }
      let bufferedBytes: [UInt8]? = sources[index].buffer?.contents(from: offset, maxCount: chunkSize)
      let bytes = bufferedBytes ?? Files.read(chunkSize, from: readEnd)
      guard !bytes.isEmpty else { return .complete }
      if stream == .stderr || mode == .passthrough { stderrRecorder.append(bytes) }
      byteBudget -= bytes.count
      offset += bytes.count
      let forwardedBytes = sources[index].lineTagger?.add(bytes[...]) ?? bytes
      if !forwardedBytes.isEmpty { sink(stream, forwardedBytes[...]) }
    }
    return .incomplete
  }
}
