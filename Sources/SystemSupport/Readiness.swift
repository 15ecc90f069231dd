internal import Glibc

/// Returns whether `descriptor` is ready for `events` (`POLLIN`, `POLLOUT`), without waiting.
///
/// A descriptor with an error or a hang-up counts as ready, too.
package func isReady(_ descriptor: Int32, for events: Int32) -> Bool {
  var entry = pollfd(fd: descriptor, events: Int16(events), revents: 0)
  return unsafe poll(&entry, 1, 0) > 0
}
