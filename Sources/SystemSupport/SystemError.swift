internal import Glibc

/// An error of the operating system.
package struct SystemError: Error, Equatable, Sendable {
  /// The value of `errno`.
  package let code: Int32

  package init(code: Int32) {
    self.code = code
  }

  /// The text of strerror(3) for the error.
  package var description: String { unsafe String(cString: strerror(code)) }

  /// Whether this process or the machine has run out of descriptors or memory.
  package var isShortage: Bool { [EMFILE, ENFILE, ENOMEM, ENOBUFS].contains(code) }

  /// Whether a later attempt may succeed.
  ///
  /// That is so if memory, processes, descriptors or disk space are short, or if the file of the program to be started
  /// is being written.
  package var isTransient: Bool { [EAGAIN, ENOMEM, EMFILE, ENFILE, ENOSPC, ETXTBSY].contains(code) }
}
