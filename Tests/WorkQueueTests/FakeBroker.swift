import Foundation
import Glibc
import Testing

@testable import AMQP

/// A broker in this process that logs clients in, and leaves everything else to its test.
final class FakeBroker: @unchecked Sendable {
  struct Frame {
    let type: UInt8
    let channel: UInt16
    let payload: [UInt8]

    /// The class id and the method id of a method frame, or no bytes for any other frame.
    var method: [UInt8] { type == 1 ? [payload[1], payload[3]] : [] }
  }

  let port: UInt16
  private let listener: Int32

  var address: Address {
    var address = Address()
    address.host = "127.0.0.1"
    address.port = port
    return address
  }

  /// Starts a thread that calls `serve` for each connection, and closes the connection when `serve` returns.
  ///
  /// Connections are served in turn, unless `isConcurrent` gives each of them a thread of its own.
  init(isConcurrent: Bool = false, serve: @escaping @Sendable (Client) -> Void) throws {
    listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var name = sockaddr_in()
    name.sin_family = sa_family_t(AF_INET)
    name.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    var size = socklen_t(MemoryLayout<sockaddr_in>.size)
    let listener = listener
    let length = size
    let isBound = withUnsafeMutablePointer(to: &name) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
        guard bind(listener, address, length) == 0 else { return false }
        guard listen(listener, 8) == 0 else { return false }
        return getsockname(listener, address, &size) == 0
      }
    }
    try #require(isBound)
    port = UInt16(bigEndian: name.sin_port)
    Thread.detachNewThread {
      while true {
        let connection = accept(listener, nil, nil)
        guard connection >= 0 else { break }
        var isSet: Int32 = 1
        setsockopt(connection, Int32(IPPROTO_TCP), TCP_NODELAY, &isSet, 4)
        let serveAndClose: @Sendable () -> Void = {
          serve(Client(connection))
          close(connection)
        }
        if isConcurrent { Thread.detachNewThread(serveAndClose) } else { serveAndClose() }
      }
      // `stop()` must not close the listener, because another broker could get its descriptor while this loop still
      // runs.
      close(listener)
    }
  }

  func stop() { shutdown(listener, Int32(SHUT_RDWR)) }

  /// A client's connection.
  final class Client: @unchecked Sendable {
    private let descriptor: Int32

    init(_ descriptor: Int32) { self.descriptor = descriptor }

    /// Whether a frame, or the end of the connection, can be read without blocking.
    var hasInput: Bool {
      var socket = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
      return poll(&socket, 1, 0) != 0
    }

    /// Responds to the log-in, and returns the next other frame, or nil at the end of the connection.
    func read() -> Frame? {
      while true {
        guard let frameHeader = read(7) else { return nil }
        guard frameHeader[0] != UInt8(ascii: "A") else {
          // This is the protocol header, which has eight bytes and is followed by `connection.start`.
          _ = read(1)
          let properties =
            text("product") + [0x53] + long("RabbitMQ") + text("version") + [0x53] + long("4.3.0")
          let table = number(UInt32(properties.count)) + properties
          send(0, [10, 10], [0, 9] + table + long("PLAIN") + long("en_US"))
          continue
        }
        let channel = (UInt16(frameHeader[1]) << 8) + UInt16(frameHeader[2])
        let payloadSize = (Int(frameHeader[5]) << 8) + Int(frameHeader[6])
        guard let payloadAndEnd = read(payloadSize + 1) else { return nil }
        let frame = Frame(type: frameHeader[0], channel: channel, payload: Array(payloadAndEnd.dropLast()))
        switch frame.method {
        case [10, 11]:  // connection.start-ok
          send(0, [10, 30], number(UInt16(2047)) + number(UInt32(131_072)) + number(UInt16(0)))
        case [10, 31]:  // connection.tune-ok
          break
        case [10, 40]:  // connection.open
          send(0, [10, 41], text(""))
        case [10, 50]:  // connection.close
          send(0, [10, 51])
          return nil
        case [50, 40]:  // queue.delete
          // A worker deletes its pause marker queue, if that is empty, to check for a pause. Success means no pause.
          send(frame.channel, [50, 41], number(UInt32(0)))
        default:
          return frame
        }
      }
    }

    private func read(_ count: Int) -> [UInt8]? {
      var bytes = [UInt8](repeating: 0, count: count)
      return recv(descriptor, &bytes, count, Int32(MSG_WAITALL)) == count ? bytes : nil
    }

    /// Sends a method frame; `id` is the class id and the method id.
    func send(_ channel: UInt16, _ id: [UInt16], _ arguments: [UInt8] = []) {
      send(channel, type: 1, id.flatMap { number($0) } + arguments)
    }

    func send(_ channel: UInt16, type: UInt8, _ payload: [UInt8]) {
      let bytes = [type] + number(channel) + number(UInt32(payload.count)) + payload + [0xce]
      _ = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    }
  }
}

/// Encodes a number in network byte order.
func number(_ value: some FixedWidthInteger) -> [UInt8] {
  withUnsafeBytes(of: value.bigEndian) { Array($0) }
}

/// Encodes an AMQP short string.
func text(_ value: String) -> [UInt8] { [UInt8(value.utf8.count)] + Array(value.utf8) }

/// Encodes an AMQP long string.
func long(_ value: String) -> [UInt8] { number(UInt32(value.utf8.count)) + Array(value.utf8) }
