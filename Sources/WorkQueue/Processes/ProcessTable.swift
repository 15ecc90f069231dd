internal import Glibc
internal import SystemSupport

/// A snapshot of the processes in workq's session, from /proc, in which a stop looks for a command's descendants.
///
/// timeout(1), shells with job control and MPI launchers put their children into new process groups, which a signal to
/// the command's group misses. A process that has called setsid(2) is a daemon, and is not in the table.
struct ProcessTable {
  struct Entry: Equatable {
    let pid: pid_t
    /// The beginning of the program's name.
    let name: String
    let parent: pid_t
    let group: pid_t
    /// Whether all threads of the process have exited.
    let isZombie: Bool
    /// The `WORKQ_START_ID` of an orphan, which is a child of workq in a group that no command is known to have.
    var orphanStartID: Int?
  }

  /// More bytes than /proc/PID/stat has up to the last field that is used.
  private static let maxStatusSize: Int = 1024
  /// The most bytes of an environment that are searched for the start ID.
  private static let maxEnvironmentSize: Int = 1 << 20

  private let membersByGroup: [pid_t: [Entry]]
  private let childrenByParent: [pid_t: [Entry]]
  private let orphans: [Entry]

  init(_ entries: [Entry]) {
    orphans = entries.filter { $0.orphanStartID != nil }
    membersByGroup = Dictionary(grouping: entries, by: \.group)
    childrenByParent = Dictionary(grouping: entries, by: \.parent)
  }

  /// Reads the table, without workq's own process group.
  ///
  /// The table is empty if /proc cannot be read, or belongs to another PID namespace. A stop then reaches only the
  /// command's own group.
  static func read() -> ProcessTable {
    guard readEntry(named: "self")?.pid == getpid(), let names = try? Files.list("/proc") else {
      return ProcessTable([])
    }
    let session = getsid(0)
    let ownGroup = getpgrp()
    var entries = names.filter { pid_t($0).map(getsid) == session }.compactMap(readEntry(named:))
    // For kill(2), the groups 0 and 1 would mean the caller's group and all processes.
    entries.removeAll { $0.group == ownGroup || $0.group <= 1 }
    let ownPID = getpid()
    for (index, entry) in entries.enumerated()
    where entry.parent == ownPID && !ProcessGroup.isKnown(entry.group) {
      entries[index].orphanStartID = readStartID(of: entry.pid)
    }
    return ProcessTable(entries)
  }

  private static func readEntry(named name: String) -> Entry? {
    Entry(status: readFile("/proc/\(name)/stat", maxSize: maxStatusSize))
  }

  private static func readStartID(of pid: pid_t) -> Int? {
    let prefix = TaskEnvironment.startIDPrefix
    let variables = readFile("/proc/\(pid)/environ", maxSize: maxEnvironmentSize).split(separator: 0)
    let value = variables.first { $0.starts(with: prefix) }?.dropFirst(prefix.count)
    return value.flatMap { Int(String(decoding: $0, as: UTF8.self)) }
  }

  /// Reads a file of a process; the result is empty if the process has ended meanwhile, or belongs to another user.
  private static func readFile(_ path: String, maxSize: Int) -> [UInt8] {
    Files.readBeginning(of: FilePath(path).cString, maxCount: maxSize) ?? []
  }

  /// Returns the processes of some groups.
  func members(of groups: [pid_t]) -> [Entry] { groups.flatMap { membersByGroup[$0] ?? [] } }

  /// Returns the other groups in which the processes of some groups have descendants.
  ///
  /// A process whose parent has ended is a child of workq, as happens to the step of a script when both get a signal from
  /// outside. Only the `startID` in its environment still shows which command has started it.
  func groups(below groups: [pid_t], startID: Int? = nil) -> [pid_t] {
    var knownGroups = Set(groups + orphans.filter { $0.orphanStartID == startID }.map(\.group))
    var unvisited = members(of: Array(knownGroups))
    while let process = unvisited.popLast() {
      for child in childrenByParent[process.pid] ?? [] {
        let isNewGroup = knownGroups.insert(child.group).inserted
        if isNewGroup { unvisited += members(of: [child.group]) }
      }
    }
    return knownGroups.subtracting(groups).sorted()
  }
}

extension ProcessTable.Entry {
  /// Parses /proc/PID/stat, whose fields proc(5) numbers from 1.
  ///
  /// The second field is the program's name in parentheses, which may contain spaces and parentheses itself.
  init?(status: [UInt8]) {
    let space = UInt8(ascii: " ")
    guard let nameEnd = status.lastIndex(of: UInt8(ascii: ")")) else { return nil }
    let name = status[..<nameEnd].drop { $0 != UInt8(ascii: "(") }.dropFirst()
    let laterFields = status[(nameEnd + 1)...].split(separator: space)
    func field(_ number: Int) -> String {
      String(decoding: laterFields.dropFirst(number - 3).first ?? [], as: UTF8.self)
    }
    guard let pid = pid_t(String(decoding: status.prefix { $0 != space }, as: UTF8.self)),
      let parent = pid_t(field(4)), let group = pid_t(field(5)), let threadCount = Int(field(20))
    else { return nil }
    self.init(
      pid: pid, name: String(decoding: name, as: UTF8.self), parent: parent, group: group,
      isZombie: field(3) == "Z" && threadCount <= 1)
  }
}
