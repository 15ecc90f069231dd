import CRabbitMQ
import Foundation
import TestSupport
import Testing

@testable import AMQP

@Suite(.units) struct FrameReaderTests {
  /// Returns a 32-bit integer in network byte order.
  private static func number(_ value: Int) -> [UInt8] {
    (0..<4).reversed().map { UInt8(value >> (8 * $0) & 0xff) }
  }

  /// Returns the encoding of `levels` nested arrays, the innermost of which holds a void value.
  private static func nestedArrays(levels: Int) -> [UInt8] {
    (0..<levels).reversed().flatMap { Array("A".utf8) + number(5 * $0 + 1) } + Array("V".utf8)
  }

  /// Returns a header frame whose only header, `h`, consists of `levels` nested arrays.
  private static func contentHeader(levels: Int) -> [UInt8] {
    let arrays = nestedArrays(levels: levels)
    let properties = [0x20, 0] + number(2 + arrays.count) + [1] + Array("h".utf8) + arrays
    let payload = [0, 60, 0, 0] + [UInt8](repeating: 0, count: 8) + properties
    return [2, 0, 1] + number(payload.count) + payload + [0xce]
  }

  /// Returns the number of nested arrays in `value`, and the value in the innermost array.
  private static func unwrap(_ value: FieldValue?) -> (levels: Int, value: FieldValue?) {
    guard case .array(let items) = value else { return (0, value) }
    let inner = unwrap(items.first)
    return (inner.levels + 1, inner.value)
  }

  @Test(arguments: [1, 500])
  func `reads headers with any number of levels, the deepest as bytes`(chunkSize: Int) throws {
    let pair = try SocketPair()
    var transport = Transport(descriptor: pair.takeOne())
    let reader = FrameReader()
    let levels = [1, 99, 100, 101, 102, 5000, 2]
    var bytes = levels.flatMap(Self.contentHeader)[...]
    var headers: [(levels: Int, value: FieldValue?)] = []
    while !bytes.isEmpty {
      pair.write(Array(bytes.prefix(chunkSize)))
      bytes = bytes.dropFirst(chunkSize)
      _ = reader.fill(from: &transport)
      while let frame = try reader.next() {
        let decoded = frame.payload.properties.decoded.load(as: amqp_basic_properties_t.self)
        headers.append(Self.unwrap(Message.Properties(decoded).headers?["h"]))
      }
    }
    expect(headers.map(\.levels), equals: levels.map { min($0, 100) })
    // The array at level 101 becomes a byte array, which holds the encoding of the remaining levels.
    let expected: [FieldValue?] = levels.map {
      $0 > 100 ? .bytes(Self.nestedArrays(levels: $0 - 101)) : .void
    }
    expect(headers.map(\.value), equals: expected)
  }
}
