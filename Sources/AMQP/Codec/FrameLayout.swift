/// The sizes of the fixed parts of an AMQP frame, in bytes.
enum FrameLayout {
  /// The offset of the payload's size, which follows the frame's type and its channel.
  static var payloadSizeOffset: Int { 3 }
  /// The bytes before the payload, which hold the frame's type, its channel and the payload's size.
  static var prefixSize: Int { 7 }
  /// The bytes of a frame that are not payload, which are the prefix and the frame-end octet.
  static var overhead: Int { prefixSize + 1 }
  /// The start of a method frame's payload, which holds the numbers of the class and the method.
  static var methodIDSize: Int { 4 }
  /// The start of a header frame's payload, which holds the class, the weight and the body's size.
  static var contentHeaderPrefixSize: Int { 12 }
}
