internal import CSystem
internal import Glibc
internal import SystemSupport

/// Keeps a static program away from the modules that nsswitch.conf(5) names for host names, such as `mdns4_minimal`.
///
/// A static glibc would load such a module together with the machine's libc, and crash (`NameServiceTests`). So glibc never
/// follows that file, whose contents only decide whether getent is asked first.
enum NameServices {
  private static let maxFileSize: Int = 65_536
  /// The result of the one call that makes glibc ignore nsswitch.conf, which fails only without memory.
  private static let isRestricted: Bool = unsafe __nss_configure_lookup("hosts", "files dns") == 0

  /// Whether this program is static, and the machine may look host names up in another way than "files dns".
  static var needsGetent: Bool {
    guard csystem_is_static() else { return false }
    let configuration = Files.readBeginning(of: FilePath("/etc/nsswitch.conf").cString, maxCount: maxFileSize)
    return hasOtherSources(String(decoding: configuration ?? [], as: UTF8.self))
  }

  /// Returns whether an nsswitch.conf has other words for host names; glibc 2.36 has no comments within a line.
  private static func hasOtherSources(_ configuration: String) -> Bool {
    configuration.split(whereSeparator: \.isNewline).contains { line in
      let words = line.split { " \t:".contains($0) }
      return words.first == "hosts" && words != ["hosts", "files", "dns"]
    }
  }

  /// Makes getaddrinfo(3) of a static program use only /etc/hosts and DNS from now on.
  static func restrictToBuiltInSources() {
    if csystem_is_static() { precondition(isRestricted, "out of memory") }
  }
}
