internal import CSystem
internal import Glibc
internal import SystemSupport

/// Keeps a static program away from the modules that nsswitch.conf(5) names for host names, such as `mdns4_minimal`.
///
/// A static glibc would load such a module together with the machine's libc, and crash (`NameServiceTests`).
enum NameServices {
  private static let maxFileSize: Int = 65_536
  /// The result of the one call that makes glibc ignore nsswitch.conf, which fails only without memory.
  private static let isRestricted: Bool = unsafe __nss_configure_lookup("hosts", "files dns") == 0

  /// Whether this program is static, and the machine looks host names up by a module.
  static var needsModules: Bool {
    guard csystem_is_static() else { return false }
    let file = unsafe open("/etc/nsswitch.conf", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return false }
    defer { close(file) }
    return namesModules(String(decoding: Files.read(maxFileSize, from: file), as: UTF8.self))
  }

  /// Returns whether the text of an nsswitch.conf has a source of host names that is not built into glibc.
  private static func namesModules(_ configuration: String) -> Bool {
    configuration.split(whereSeparator: \.isNewline).contains { line in
      let words = line.prefix { $0 != "#" }.split { " \t:[]".contains($0) }
      // An action, such as [NOTFOUND=return], is no source.
      let sources = words.dropFirst().filter { !$0.contains("=") }
      return words.first == "hosts" && sources.contains { $0 != "files" && $0 != "dns" }
    }
  }

  /// Makes getaddrinfo(3) of a static program use only /etc/hosts and DNS from now on.
  static func restrictToBuiltInSources() {
    if csystem_is_static() { precondition(isRestricted, "out of memory") }
  }
}
