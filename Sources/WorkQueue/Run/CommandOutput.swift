internal import Glibc
internal import SystemSupport

/// How the output of parallel commands is kept apart.
package enum OutputMode: Sendable {
  /// The command's output goes to our stdout and stderr at once; see `OutputRelay`.
  case passthrough
  /// Each line is printed at once, prefixed with the task's number.
  case tagged
  /// A task's output is printed when the task has ended; text gets a newline at its end, if it has none.
  case grouped
  /// The same, byte for byte, without adding a newline; stdout is not printed.
  case captured
}

/// Which of a command's two outputs, and the descriptor of ours.
package enum OutputStream: Int32, Sendable {
  case stdout = 1
  case stderr = 2
}

/// Where one run of the command writes to.
final class CommandOutput {
  typealias Sink = (OutputStream, ArraySlice<UInt8>) -> Void

  /// The most that RabbitMQ 4 accepts by default, in bytes; a task with a larger answer is parked.
  static let maxCapturedStdoutSize = 16 << 20
  /// The number of last bytes of stderr that are stored with a failed task.
  private static let stderrTailSize = 1024
  /// Maximum bytes passed on per turn, so that a flood delays nothing else.
  static let maxBytesPerTurn = 1 << 18
  /// The most that a pipe holds after the command's end: any command can make it so large.
  private static let maxPipeCapacity = 1 << 20

  /// One of the command's outputs.
  private struct Source {
    let stream: OutputStream
    /// The ends of a pipe or terminal.
    ///
    /// We keep the command's end open, too: else its end would wake us up just before the command has exited.
    let ends: (read: Int32, write: Int32)
    /// Prefixes the lines; nil unless they are tagged.
    var lineTagger: LineTagger?
    /// What is passed on when the task has ended; nil when that happens at once.
    var buffer: CommandOutputBuffer?
    /// The number of bytes passed on of what is kept, or since the command ended.
    var forwardedByteCount = 0
    /// Whether our own output accepted no more of it when we last tried.
    var isBlocked = false

    /// Reads what is to be kept, up to a number of bytes.
    func readIntoBuffer(upTo most: Int = CommandOutput.maxBytesPerTurn) {
      guard let kept = buffer else { return }
      for _ in 0..<most / 65_536 {
        let bytes = Files.read(65_536, from: ends.read)
        kept.append(bytes)
        if bytes.count < 65_536 { return }
      }
    }
  }

  private let mode: OutputMode
  private let relay = OutputRelay.standard
  private var sources: [Source] = []
  /// The command's stdout if it is the task's answer, which is not passed on.
  private let stdoutBuffer: CommandOutputBuffer?
  private var isCollectionFinished = false
  /// The last bytes of stderr, if we passed it on.
  private(set) var stderrTail: [UInt8] = []

  /// With `isAnswer`, stdout is not passed on: see `capturedStdout(upTo:)`.
  init(
    _ mode: OutputMode, number: Int, temporaryDirectory directory: String,
    capturesStdout isAnswer: Bool = false
  ) throws(SystemError) {
    self.mode = mode
    stdoutBuffer = isAnswer ? CommandOutputBuffer(temporaryDirectory: directory) : nil
    // The command would run, and its output be lost.
    if isAnswer || !isStreamed, Files.isDiskFull(directory) { throw SystemError(code: ENOSPC) }
    if isAnswer { sources.append(Source(stream: .stdout, ends: try Files.makePipe(), buffer: stdoutBuffer)) }
    if mode == .passthrough {
      if let ends = try relay.openChannel() { sources.append(Source(stream: relay.stream, ends: ends)) }
      return
    }
    for stream in isAnswer ? [.stderr] : [OutputStream.stdout, .stderr] {
      var source = Source(stream: stream, ends: try Files.makePipe())
      if mode == .tagged {
        source.lineTagger = LineTagger(number: number)
      } else {
        source.buffer = CommandOutputBuffer(temporaryDirectory: directory)
      }
      sources.append(source)
    }
  }

  /// The command's stdout and stderr.
  var writeEnds: (stdout: Int32, stderr: Int32) {
    let stderr = sources.last { stdoutBuffer == nil || $0.buffer !== stdoutBuffer }
    return (
      sources.first { $0.stream == .stdout }?.ends.write ?? STDOUT_FILENO, stderr?.ends.write ?? STDERR_FILENO
    )
  }

  deinit {
    for source in sources {
      close(source.ends.read)
      close(source.ends.write)
    }
  }

  /// Gives up the first output.
  ///
  /// Processes that have outlived the command, such as daemons with a session of their own, may still write to it, and would
  /// end if nobody read that. So cat(1) reads on until the last of them has ended, also after our exit. It writes to our
  /// stderr, unless this output is kept for a task.
  private func closeFirstSource() {
    let source = sources.removeFirst()
    close(source.ends.write)
    defer { close(source.ends.read) }
    var entry = pollfd(fd: source.ends.read, events: 0, revents: 0)
    let hasWriter = unsafe poll(&entry, 1, 0) <= 0
    guard hasWriter else { return }
    let null = unsafe open("/dev/null", O_WRONLY | O_CLOEXEC)
    defer { close(null) }
    _ = fcntl(source.ends.read, F_SETFL, 0)  // cat waits for more
    _ = try? Spawner.spawn(
      Array("cat\0".utf8), environment: [],
      descriptors: [source.ends.read, source.buffer == nil ? STDERR_FILENO : null, null])
  }

  /// Gives up all outputs.
  func detach() { while !sources.isEmpty { closeFirstSource() } }

  /// What the command has written to stdout, if that is an answer, up to this number of bytes.
  func capturedStdout(upTo limit: Int) -> [UInt8] { stdoutBuffer?.contents(from: 0, maxCount: limit) ?? [] }

  // MARK: Passing on

  /// Whether output is passed on while the command runs.
  private var isStreamed: Bool { mode == .tagged || mode == .passthrough }

  /// Whether any output is collected for the task, so that what arrives after `end()` is lost.
  var isBuffered: Bool { sources.contains { $0.buffer != nil } }

  /// The command has ended: takes the rest of what is kept; later output is ignored.
  ///
  /// - Returns: whether all of it is here; otherwise, the disk was full.
  @discardableResult
  func finishCollecting() -> Bool {
    if !isCollectionFinished { for source in sources { source.readIntoBuffer(upTo: Self.maxPipeCapacity) } }
    isCollectionFinished = true
    return !sources.contains { $0.buffer?.isTruncated == true }
  }

  /// Whether `drain` waits until our own output accepts more.
  var isDrainBlocked: Bool { sources.first?.isBlocked == true }
  /// Whether something that the command writes waits for that.
  var isAnySourceBlocked: Bool { sources.contains(where: \.isBlocked) }
  var readEnds: [Int32] { sources.map(\.ends.read) }

  /// Watches what the command writes, or our output while that is blocked; after the command's end only the latter.
  func watch(on loop: inout EventLoop) {
    for source in isCollectionFinished ? sources.prefix(1) : sources[...] {
      if source.isBlocked {
        loop.watch(source.stream.rawValue, forReading: false, forWriting: true)
      } else if !isCollectionFinished {
        loop.watch(source.ends.read)
      }
    }
  }

  /// Goes on with `drain` if our own output accepts more.
  func unblockIfWritable(_ ready: DescriptorSet) {
    if isDrainBlocked, ready.contains(sources[0].stream.rawValue) { sources[0].isBlocked = false }
  }

  /// Reads what the command has written, and passes on what is to be shown now.
  func readIfReady(_ ready: DescriptorSet, into sink: Sink) {
    let isReady = sources.contains { ready.contains($0.isBlocked ? $0.stream.rawValue : $0.ends.read) }
    if isReady { readAvailable(into: sink) }
  }

  func readAvailable(into sink: Sink) {
    for index in sources.indices.reversed() {
      var room = Self.maxBytesPerTurn
      if sources[index].buffer != nil {
        sources[index].readIntoBuffer()
      } else {
        _ = forward(sourceAt: index, byteBudget: &room, into: sink)
      }
    }
  }

  /// Passes on a part of the rest after the command's end; later output is ignored.
  ///
  /// - Parameters:
  ///   - room: the number of bytes that may be passed on.
  ///   - sink: where they go.
  /// - Returns: whether that was all; false without room, or while our own output accepts no more.
  func drain(byteBudget room: inout Int, into sink: Sink) -> Bool {
    finishCollecting()
    while !sources.isEmpty {
      if stdoutBuffer != nil, sources[0].buffer === stdoutBuffer {
        closeFirstSource()
        continue
      }
      if isStreamed { room = min(room, Self.maxPipeCapacity - sources[0].forwardedByteCount) }
      let before = room
      let isAll = forward(sourceAt: 0, byteBudget: &room, into: sink)
      sources[0].forwardedByteCount += before - room
      guard isAll || isStreamed && sources[0].forwardedByteCount >= Self.maxPipeCapacity else { return false }
      var end = sources[0].lineTagger?.finish() ?? []
      // So that the next task's output begins on a new line.
      if mode == .grouped, sources[0].buffer?.lacksTrailingNewline == true { end = [0x0a] }
      if !end.isEmpty { sink(sources[0].stream, end[...]) }
      closeFirstSource()
    }
    return true
  }

  /// Passes on what a source has, up to `room`.
  ///
  /// - Returns: whether that was all; false without room, or while our own output accepts no more.
  private func forward(sourceAt index: Int, byteBudget room: inout Int, into sink: Sink) -> Bool {
    let (stream, descriptor) = (sources[index].stream, sources[index].ends.read)
    var offset = sources[index].forwardedByteCount
    // Captured stdout is not written now.
    let isWritten = mode != .captured || stream == .stderr
    let size = isWritten ? sources[index].lineTagger?.maxChunkSize ?? OutputRelay.chunkSize : 65_536
    if mode == .passthrough { relay.copyTerminalSize(to: descriptor) }
    while room > 0 {
      sources[index].isBlocked = isWritten && !SystemSupport.isReady(stream.rawValue, for: POLLOUT)
      if sources[index].isBlocked { return false }
      let bytes =
        sources[index].buffer?.contents(from: offset, maxCount: size) ?? Files.read(size, from: descriptor)
      guard !bytes.isEmpty else { return true }
      if stream == .stderr || mode == .passthrough { appendToStderrTail(bytes) }
      room -= bytes.count
      offset += bytes.count
      let shown = sources[index].lineTagger?.add(bytes[...]) ?? bytes
      if !shown.isEmpty { sink(stream, shown[...]) }
    }
    return false
  }

  private func appendToStderrTail(_ bytes: [UInt8]) {
    stderrTail += bytes.suffix(Self.stderrTailSize)
    stderrTail.removeFirst(max(0, stderrTail.count - Self.stderrTailSize))
  }
}

/// Splits output into lines, each prefixed with a task's number.
struct LineTagger {
  /// An incomplete line of this length, in bytes, is printed as a line.
  private static let maxLineLength = 65_536

  private let tag: [UInt8]
  private var partialLine: [UInt8] = []
  /// Maximum bytes read at a time, so that its tagged lines fit in one write, even if all lines are empty.
  var maxChunkSize: Int { OutputRelay.chunkSize / (tag.count + 1) }

  init(number: Int) {
    tag = Array("[\(number)] ".utf8)
  }

  /// Adds bytes.
  ///
  /// - Returns: the lines that are now complete.
  mutating func add(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
    var lines: [UInt8] = []
    var bytes = bytes
    while let end = bytes.firstIndex(of: UInt8(ascii: "\n")) {
      lines += tag + partialLine + bytes[...end]
      partialLine.removeAll(keepingCapacity: true)
      bytes = bytes[(end + 1)...]
    }
    partialLine += bytes
    if partialLine.count >= Self.maxLineLength { lines += finish() }
    return lines
  }

  /// The incomplete last line, with a newline added; empty when there is none.
  mutating func finish() -> [UInt8] {
    guard !partialLine.isEmpty else { return [] }
    defer { partialLine.removeAll(keepingCapacity: true) }
    return tag + partialLine + [UInt8(ascii: "\n")]
  }
}
