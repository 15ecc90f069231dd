/// The layout of an AMQP frame.
enum Frame {
  /// The size of the type, the channel number and the payload size, which precede the payload.
  static let headerSize = 7
  /// The size of a frame without its payload.
  static let overhead = 8
  /// The octet that follows the payload.
  static let end: UInt8 = 0xce
}

/// The values of the first octet of a frame.
enum FrameType {
  static let method: UInt8 = 1
  static let contentHeader: UInt8 = 2
  static let contentBody: UInt8 = 3
  static let heartbeat: UInt8 = 8
}

/// The reply codes that the model sends in `basic.return`, `channel.close` and `connection.close`.
enum ReplyCode: UInt16 {
  case noRoute = 312
  case connectionForced = 320
  case notFound = 404
  case resourceLocked = 405
  case preconditionFailed = 406
  case notAllowed = 530
  case internalError = 541
}

/// The Boolean arguments of a method, by their position in the method's definition.
struct MethodFlags {
  let bits: UInt8

  subscript(position: Int) -> Bool { bits & (1 << position) != 0 }
}

/// An AMQP method, identified by its class id and its method id.
struct Method: Equatable, CustomStringConvertible {
  let classID: UInt16
  let methodID: UInt16

  init(_ classID: UInt16, _ methodID: UInt16) {
    self.classID = classID
    self.methodID = methodID
  }

  var description: String { "Method(group: \(classID), number: \(methodID))" }

  /// The cause in a `close` method when no method of the client has caused the error.
  static let noCause = Method(0, 0)

  // MARK: The class `connection`

  static let start = Method(10, 10)
  static let startOk = Method(10, 11)
  static let tune = Method(10, 30)
  static let tuneOk = Method(10, 31)
  static let open = Method(10, 40)
  static let openOk = Method(10, 41)
  static let close = Method(10, 50)
  static let closeOk = Method(10, 51)
  static let blocked = Method(10, 60)
  static let unblocked = Method(10, 61)

  // MARK: The class `channel`

  static let channelOpen = Method(20, 10)
  static let channelOpenOk = Method(20, 11)
  static let channelClose = Method(20, 40)
  static let channelCloseOk = Method(20, 41)

  // MARK: The class `queue`

  static let declare = Method(50, 10)
  static let declareOk = Method(50, 11)
  static let bind = Method(50, 20)
  static let bindOk = Method(50, 21)
  static let purge = Method(50, 30)
  static let purgeOk = Method(50, 31)
  static let delete = Method(50, 40)
  static let deleteOk = Method(50, 41)

  // MARK: The class `basic`

  static let basicClassID: UInt16 = 60
  static let qos = Method(60, 10)
  static let qosOk = Method(60, 11)
  static let consume = Method(60, 20)
  static let consumeOk = Method(60, 21)
  static let cancel = Method(60, 30)
  static let cancelOk = Method(60, 31)
  static let publish = Method(60, 40)
  static let basicReturn = Method(60, 50)
  static let deliver = Method(60, 60)
  static let get = Method(60, 70)
  static let getOk = Method(60, 71)
  static let getEmpty = Method(60, 72)
  static let ack = Method(60, 80)
  static let reject = Method(60, 90)
  static let nack = Method(60, 120)

  // MARK: The class `confirm`

  static let confirmSelect = Method(85, 10)
  static let confirmSelectOk = Method(85, 11)

  // MARK: The class `tx`

  static let txSelect = Method(90, 10)
  static let txSelectOk = Method(90, 11)
  static let txCommit = Method(90, 20)
  static let txCommitOk = Method(90, 21)
  static let txRollback = Method(90, 30)
  static let txRollbackOk = Method(90, 31)
}
