internal import Glibc

/// Whether a descriptor is ready for `events` (POLLIN, POLLOUT) now.
package func isReady(_ descriptor: Int32, for events: Int32) -> Bool {
  var entry = pollfd(fd: descriptor, events: Int16(events), revents: 0)
  return unsafe poll(&entry, 1, 0) > 0
}
