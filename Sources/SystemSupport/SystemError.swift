internal import Glibc

/// An error of the operating system.
package struct SystemError: Error, Equatable, Sendable {
  package let code: Int32

  package init(code: Int32) {
    self.code = code
  }

  /// The system's message.
  package var description: String { unsafe String(cString: strerror(code)) }

  /// Whether this process or the machine has run out of descriptors or memory.
  package var isShortage: Bool { [EMFILE, ENFILE, ENOMEM, ENOBUFS].contains(code) }

  /// Whether it is temporary: memory, processes, descriptors or disk space are short, or the program's file is being
  /// written.
  package var isTransient: Bool { [EAGAIN, ENOMEM, EMFILE, ENFILE, ENOSPC, ETXTBSY].contains(code) }
}
