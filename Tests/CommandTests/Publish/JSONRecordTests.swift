import AMQP
import Foundation
import TestSupport
import Testing
import WorkQueue

@testable import workq

@Suite(.units) struct JSONRecordTests {
  private let template = TaskTemplate(properties: Message.Properties(), routingKey: "default")

  private func envelope(
    _ line: String, _ template: TaskTemplate? = nil
  ) throws(JSONRecord.ParseError) -> Envelope {
    var ids = MessageIDGenerator()
    return try JSONRecord.parseEnvelope(
      Array(line.utf8), template: template ?? self.template, messageIDs: &ids)
  }

  private func reason(_ line: String, _ template: TaskTemplate? = nil) -> String? {
    do throws(JSONRecord.ParseError) {
      _ = try envelope(line, template)
      return nil
    } catch {
      return error.reason
    }
  }

  private func text(_ envelope: Envelope) -> String { String(decoding: envelope.message.body, as: UTF8.self) }

  // MARK: Accepted records

  @Test(arguments: [
    "1796029500", #""1796029500""#, #""2026-11-30T09:05:00Z""#, "1796029500.25", #""1796029500.25""#,
    "1796029500250", #""2026-11-30 10:05:00+01:00""#,
  ])
  func `a time is in seconds, or as peek prints it`(time: String) throws {
    let envelope = try envelope(#"{"body": "x", "timestamp": \#(time)}"#)
    #expect(envelope.message.properties.timestamp == 1_796_029_500)
  }

  @Test func `a JSON record sets every property, with dashes or underscores in its keys`() throws {
    for separator in ["_", "-"] {
      let line = #"""
        {"body": "b", "queue": "q", "content_type": "text/plain", "content_encoding": "gzip",
        "message_id": "m", "correlation_id": "c", "reply_to": "r", "type": "t", "app_id": "a",
        "user_id": "guest", "priority": 255, "timestamp": 1700000000, "ttl": "90s",
        "persistent": false, "headers": {"n": 1, "t": true, "d": 1.5, "s": "é", "z": null,
        "l": [1, "x", {"deep": []}]}}
        """#.replacing("\n", with: " ").replacing("_", with: separator)
      let envelope = try envelope(line)
      var expected = Message.Properties()
      expected.contentType = "text/plain"
      expected.contentEncoding = "gzip"
      expected.messageID = "m"
      expected.correlationID = "c"
      expected.replyTo = "r"
      expected.type = "t"
      expected.appID = "a"
      expected.userID = "guest"
      expected.priority = 255
      expected.timestamp = 1_700_000_000
      expected.expiration = "90000"
      expected.deliveryMode = .transient
      expected.headers = [
        "d": .double(1.5), "l": .array([.int64(1), .text("x"), .table(["deep": .array([])])]), "n": .int64(1),
        "s": .text("é"), "t": .boolean(true), "z": .void,
      ]
      #expect(envelope.message.properties == expected)
      #expect(envelope.routingKey == "q")
      #expect(envelope.exchange == "")
      #expect(text(envelope) == "b")
    }
    try expect(envelope(#"{"body": "b", "delay": 1.5}"#).delay, equals: .milliseconds(1500))
  }

  @Test(
    arguments: [
      ("9223372036854775807", .int64(.max)), ("-9223372036854775808", .int64(.min)),
      ("9007199254740993", .int64(9_007_199_254_740_993)), ("1.5", .double(1.5)), ("1e300", .double(1e300)),
      ("9223372036854775808", .double(0x1p63)), ("-1e19", .double(-1e19)), ("1e20", .double(1e20)),
    ] as [(String, FieldValue)])
  func `keeps the exact value of a number in a header`(number: String, value: FieldValue) throws {
    let envelope = try envelope(#"{"body": "b", "headers": {"n": \#(number), "l": [\#(number)]}}"#)
    #expect(envelope.message.properties.headers == ["l": .array([value]), "n": value])
  }

  /// RabbitMQ decodes 64-bit integers as signed, and a floating-point number would change the values of these integers.
  @Test(arguments: [
    "18446744073709551615", "9223372036854775809", "-9223372036854775809", "123456789012345678901234567890",
  ])
  func `refuses an integer in a header that RabbitMQ cannot represent`(number: String) {
    for headers in [#"{"n": \#(number)}"#, #"{"l": [{"n": \#(number)}]}"#] {
      #expect(
        reason(#"{"body": "b", "headers": \#(headers)}"#) == """
          it has an integer outside -9223372036854775808 to 9223372036854775807, which RabbitMQ would \
          change; write a string
          """)
    }
  }

  @Test func `accepts an unsigned 64-bit timestamp`() throws {
    let envelope = try envelope(#"{"body": "b", "timestamp": 18446744073709551615}"#)
    #expect(envelope.message.properties.timestamp == .max)
  }

  @Test func `rounds a TTL as --ttl does`() throws {
    try expect(envelope(#"{"body": "b", "ttl": "0.6ms"}"#).message.properties.expiration, equals: "1")
  }

  @Test func `drops a TTL that would end the delay`() throws {
    let cases = [(1, 5, nil), (5, 5, "5000"), (9, 5, "9000"), (1, 0, "1000")] as [(Int, Int, String?)]
    for (ttl, delay, expiration) in cases {
      let envelope = try envelope(#"{"body": "b", "ttl": \#(ttl), "delay": \#(delay)}"#)
      #expect(envelope.message.properties.expiration == expiration, "\(ttl) \(delay)")
    }
  }

  @Test func `a record's missing properties come from the command line`() throws {
    var template = template
    template.properties.type = "night"
    template.properties.headers = ["a": .text("1"), "b": .text("2")]
    template.properties.deliveryMode = .persistent
    template.delay = .seconds(9)
    let record = try envelope(#"{"body": "x", "headers": {"b": 3}, "type": null}"#, template)
    #expect(record.message.properties.type == "night")
    #expect(record.delay == .seconds(9))
    #expect(record.message.properties.headers == ["a": .text("1"), "b": .int64(3)])
    #expect(record.message.properties.deliveryMode == .persistent)
    #expect(record.routingKey == "default")
    #expect(record.message.properties.messageID != nil)
    #expect(record.message.properties.timestamp != nil)
    try expect(envelope(#"{"body": "x", "delay": 0}"#, template).delay, equals: nil)
    try expect(
      envelope(#"{"body": "x", "transient": true}"#, template).message.properties.deliveryMode,
      equals: .transient)
  }

  @Test func `a record of a task that failed is a new task`() throws {
    let headers = #"{"x-workq-attempts": 5, "x-workq-starts": 1, "x-workq-reason": "r", "mine": 1}"#
    let record = try envelope(#"{"body": "x", "headers": \#(headers)}"#)
    #expect(record.message.properties.headers == ["mine": .int64(1)])
  }

  @Test func `accepts a body as text or base64`() throws {
    #expect(text(try envelope(#"{"body": "\u00e9\n\ud83e\uddc0\u0000"}"#)) == "é\n🧀\0")
    #expect(text(try envelope(#"{"body": ""}"#)) == "")
    try expect(envelope(#"{"body_base64": "AP+A"}"#).message.body, equals: [0, 255, 128])
    try expect(envelope(#"{"body-base64": ""}"#).message.body, equals: [])
    #expect(text(try envelope("  {\"body\":\"x\"}\r")) == "x")
  }

  @Test func `a record's exchange or queue overrides the command line's exchange and routing key`() throws {
    let record = try envelope(#"{"body": "x", "exchange": "e", "routing_key": "k"}"#)
    #expect(record.exchange == "e")
    #expect(record.routingKey == "k")
    try expect(envelope(#"{"body": "x", "exchange": "e"}"#).routingKey, equals: "")
    var template = template
    template.exchange = "e"
    template.routingKey = "k"
    try expect(envelope(#"{"body": "x", "routing_key": "other"}"#, template).exchange, equals: "e")
    let queue = try envelope(#"{"body": "x", "queue": "q"}"#, template)
    #expect(queue.exchange == "")
    #expect(queue.routingKey == "q")
  }

  // MARK: Refused records

  @Test(arguments: [
    ("", "it is not a JSON object"), ("x", "it is not a JSON object"), ("1", "it is not a JSON object"),
    ("null", "it is not a JSON object"), (#""body""#, "it is not a JSON object"),
    ("[]", "jq -c '.[]'"), (#"[{"body": "x"}]"#, "an array; write one object per line: jq -c '.[]'"),
    ("[", "jq -c '.[]'"), (#"[{"body": "x"},"#, "jq -c '.[]'"),
    ("{", "an object over several lines; write one object per line: jq -c ."),
    (#"{"body": "x","#, "over several lines"), ("}", "it is not a JSON object"),
    (#"{"body": "x"},"#, "unexpected ',' at byte 14"),
    (#"{"body": "x"} {"body": "y"}"#, "unexpected '{' at byte 15"),
    (#"{"body": "\ud83e"}"#, "at byte 17"), (#"{"body": "\udd80"}"#, "at byte 17"),
    (#"{"body": "C:\data"}"#, "unexpected 'd' at byte 14"), (#"{"body": "x"#, "over several lines"),
    (#"{"body": "x", "priority": NaN}"#, "unexpected 'N' at byte 27"),
    (#"{"body": "x", "priority": 1e999}"#, "unexpected '1' at byte 27"),
    (#"{"body": "x", "priority": 007}"#, "unexpected '0' at byte 27"),
    ("{“body”: “x”}", "unexpected '“' at byte 2"),
    (#"{body: "x"}"#, "unexpected 'b' at byte 2"),
    ("{\"body\": \"\t\"}", "at byte 11"), ("{\"body\": \"\0\"}", "at byte 11"),
    ("// tasks", "it is not a JSON object"),
  ])
  func `names the cause when a line is not one valid JSON object`(line: String, reason: String) throws {
    let actualReason = try #require(self.reason(line))
    #expect(actualReason.contains(reason), "\(actualReason)")
  }

  @Test func `says that a line is not UTF-8`() {
    var ids = MessageIDGenerator()
    for bytes in [[0xe9], Array("{\"body\": \"é".utf8) + [0xe9] + Array("\"}".utf8)] as [[UInt8]] {
      let error = #expect(throws: JSONRecord.ParseError.self) {
        try JSONRecord.parseEnvelope(bytes, template: template, messageIDs: &ids)
      }
      #expect(error?.reason.hasPrefix("not UTF-8: convert it") == true)
    }
  }

  @Test(arguments: [
    ("{}", "it has neither body nor body_base64; to publish lines unchanged, use --lines"),
    (#"{"name": "x"}"#, "it has neither body nor body_base64; to publish lines unchanged, use --lines"),
    (#"{"body": 1}"#, "its body is not a string; to convert it, use jq -c '.body |= tojson'"),
    (#"{"body": null}"#, "its body is not a string"),
    (#"{"body": ["x"]}"#, "its body is not a string; to convert it, use jq -c '.body |= tojson'"),
    (#"{"body_base64": 1}"#, "its body_base64 is not a string"),
    (#"{"body_base64": "%"}"#, "its body_base64 is not base64"),
    (#"{"body": "x", "body_base64": "eA=="}"#, "it has both body and body_base64"),
    (#"{"body": "x", "persistent": true, "transient": false}"#, "it has both persistent and transient"),
    (#"{"body": "x", "queue": "q", "exchange": "e"}"#, "it has both queue and exchange"),
    (#"{"body": "x", "queue": "q", "routing-key": "k"}"#, "it has both queue and routing_key"),
    (#"{"body": "x", "routing_key": "k"}"#, "its routing_key needs an exchange; to name a queue, use queue"),
    (
      #"{"body": "x", "exchange": "e", "routing_key": "\#(String(repeating: "k", count: 256))"}"#,
      "its routing_key has 256 bytes, 255 at most"
    ),
    (#"{"body": "x", "queue": ""}"#, "a queue's name is empty"),
    (#"{"body": "x", "exchange": ""}"#, "a queue's name is empty"),
    (
      #"{"body": "x", "queue": "q\r"}"#,
      #"a queue's name contains an invisible character: 'q\r' (remove it)"#
    ),
    (
      #"{"body": "x", "exchange": "e\r"}"#, #"its exchange contains a control character: 'e\r'; remove it"#
    ),
    (
      #"{"body": "x", "exchange": "e", "routing_key": "k\u0085"}"#,
      #"its routing_key contains a control character: 'k\x85'; remove it"#
    ),
    (
      #"{"body": "x", "headers": {"a": [{"h\r": 1}]}}"#,
      #"the name of a header contains a control character: 'h\r'; remove it"#
    ),
    (
      #"{"body": "x", "exchange": "e", "delay": 1}"#,
      "it has a delay and an exchange, but a delayed task needs a queue"
    ),
    (#"{"body": "x", "ttl": "soon"}"#, "ttl must be a duration: 500ms, 30s, 5m, 2h, 1d or seconds"),
    (#"{"body": "x", "ttl": -1}"#, "ttl must be a duration: 500ms, 30s, 5m, 2h, 1d or seconds"),
    (#"{"body": "x", "ttl": true}"#, "ttl must be a duration: 500ms, 30s, 5m, 2h, 1d or seconds"),
    (#"{"body": "x", "delay": {}}"#, "delay must be a duration: 500ms, 30s, 5m, 2h, 1d or seconds"),
    (#"{"body": "x", "delay": "3651d"}"#, "its delay is longer than 10 years"),
  ])
  func `refuses an invalid or contradictory record and gives the reason`(line: String, reason: String) {
    #expect(self.reason(line) == reason)
  }

  @Test(arguments: [
    (#""priority": 256"#, "priority must be a number from 0 to 255"),
    (#""priority": -1"#, "priority must be a number from 0 to 255"),
    (#""priority": "high""#, "priority must be a number from 0 to 255"),
    (#""priority": 1.5"#, "priority must be a number from 0 to 255"),
    (#""timestamp": -1"#, "timestamp must be a time like 2026-11-30T09:05:00Z, or seconds since 1970"),
    (#""timestamp": "now""#, "timestamp must be a time like 2026-11-30T09:05:00Z, or seconds since 1970"),
    (#""persistent": 1"#, "persistent must be true or false"),
    (#""persistent": "yes""#, "persistent must be true or false"),
    (#""transient": []"#, "transient must be true or false"),
    (#""headers": []"#, "headers must be an object"),
    (#""headers": "a=b""#, "headers must be an object"), (#""type": 1"#, "type must be a string"),
    (#""message_id": 7"#, "message_id must be a string"), (#""queue": ["q"]"#, "queue must be a string"),
    (#""exchange": true"#, "exchange must be a string"),
  ])
  func `refuses a value of the wrong type, and says what is right`(member: String, reason: String) throws {
    #expect(self.reason(#"{"body": "x", \#(member)}"#) == reason)
  }

  @Test(arguments: [
    ("Body", "put it into headers"), ("user_name", "put it into headers"), ("", "put it into headers"),
    ("expiration", #"use ttl, which is in seconds; milliseconds need their unit, as in "500ms""#),
    ("delivery_mode", "use persistent, which is true or false"), ("messageId", "use message_id"),
    ("routingKey", "use routing_key"), ("properties", "put each property beside the body"),
  ])
  func `refuses an unknown key as it is written, says what is right, and offers --lines`(
    key: String, advice: String
  ) {
    let expected = "'\(key)' is not a key of --jsonl; \(advice); to keep each record whole, use --lines"
    #expect(reason(#"{"body": "x", "\#(key)": "5"}"#) == expected)
  }

  @Test func `names the first unknown key of a record, or else its first invalid value`() {
    let others = (1...50).map { #""key\#($0)": 1"# }.joined(separator: ", ")
    let own = #"{"priority": "high", "cc": null, "to": "a", \#(others), "body": "x"}"#
    #expect(reason(own)?.hasPrefix("'to' is not a key") == true)
    let invalid =
      #"{"type": 1, "queue": 1, "ttl": "", "priority": "", "headers": 1, "app_id": 1, "body": "x"}"#
    #expect(reason(invalid) == "type must be a string")
  }

  @Test func `accepts numbers and truth values that are given as text`() throws {
    let record = try envelope(
      #"{"body": "x", "priority": "3", "timestamp": "1700000000", "ttl": "5", "persistent": "false"}"#)
    let properties = record.message.properties
    #expect(properties.priority == 3)
    #expect(properties.timestamp == 1_700_000_000)
    #expect(properties.expiration == "5000")
    #expect(properties.deliveryMode == .transient)
  }

  @Test func `refuses a key that occurs twice in different spellings`() {
    let spellings = [("message_id", "message-id"), ("headers", "header"), ("body_base64", "body-base64")]
    for (key, otherKey) in spellings {
      let value = key == "headers" ? "{}" : "\"eA==\""
      let body = key.hasPrefix("body") ? "" : #""body": "x", "#
      #expect(reason("{\(body)\"\(key)\": \(value), \"\(otherKey)\": \(value)}")?.hasSuffix("twice") == true)
    }
  }

  @Test func `refuses property values, header names, headers and queue names that are too long`() {
    let long = String(repeating: "x", count: 256)
    #expect(reason(#"{"body": "x", "type": "\#(long)"}"#) == "the type has 256 bytes, 255 at most")
    for headers in [#"{"\#(long)": 1}"#, #"{"a": [{"\#(long)": 1}]}"#] {
      #expect(
        reason(#"{"body": "x", "headers": \#(headers)}"#) == "the name of a header has 256 bytes, 255 at most"
      )
    }
    let huge = String(repeating: "x", count: 140_000)
    let tooLarge = reason(#"{"body": "x", "headers": {"a": "\#(huge)"}}"#)
    #expect(tooLarge?.hasPrefix("the headers have ") == true, "\(tooLarge ?? "")")
    #expect(tooLarge?.contains(", but the maximum is 122880: a frame has 131072 bytes, ") == true)
    let queue = String(repeating: "q", count: 245)
    #expect(reason(#"{"body": "x", "queue": "\#(queue)"}"#) == nil)
    #expect(
      reason(#"{"body": "x", "queue": "\#(queue)", "delay": 1}"#)?.contains("too long for a delay") == true)
  }

  /// The parser must not exhaust the stack.
  @Test(arguments: ["[", #"{"a":"#], [500, 100_000])
  func `refuses deeply nested JSON`(open: String, depth: Int) {
    let deep = String(repeating: open, count: depth)
    for line in [deep, #"{"body": "x", "headers": {"a": \#(deep)"#] {
      #expect(reason(line) == "it is nested too deeply (more than 499 levels)")
      #expect(JSONRecord.validationError(forFirstLine: Array(line.utf8)) == nil)
    }
  }

  @Test func `accepts JSON of 499 levels`() {
    let deep = String(repeating: "[", count: 497) + String(repeating: "]", count: 497)
    #expect(reason(#"{"body": "x", "delivery": {"a": \#(deep)}}"#) == nil)
  }

  @Test(.slow) func `refuses a record of more values than headers can have, before it has parsed them all`() {
    let start = "[" + String(repeating: "0,", count: 1 << 20) + "0,?"
    #expect(reason(#"{"body": \#(start)"#)?.hasPrefix("it has more than 1048576 values") == true)
    #expect(reason(start)?.hasPrefix("an array; ") == true)
  }

  @Test func `quotes only the beginning of a huge key, even if the key is there twice`() {
    let key = String(repeating: "k", count: 1000)
    let expected =
      "'\(key.prefix(40))' is not a key of --jsonl; put it into headers; to keep each record whole, use --lines"
    #expect(reason(#"{"body": "x", "\#(key)_": 1, "\#(key)-": 1}"#) == expected)
  }

  @Test func `a random or damaged JSON record yields a sensible task or a one-line reason`() {
    var random = SeededRandom(seed: 23)
    let pieces = [
      "{", "}", "[", "]", ":", ",", "\"", "\\", "\\u0000", "\\ud800", "null", "true", "1", "-1", "1e999",
      "0.5", "18446744073709551616", "\"body\":", "\"b\"", "\"body_base64\":", "\"QUI=\"", "\"headers\":",
      "{\"k\":1}", "{\"k\":{\"l\":[1,\"x\",null]}}", "\"priority\":", "256", "\"ttl\":", "\"5s\"",
      "\"delay\":", "\"queue\":", "\"exchange\":", "\"routing_key\":", "\"persistent\":",
      "\"timestamp\":", "\"message_id\":", " ", "é", "\u{0}",
    ]
    let record = Array(
      #"{"body":"a\n","priority":3,"headers":{"k":[1,2.5,null,"é"]},"ttl":"5s","queue":"q"}"#.utf8)
    var ids = MessageIDGenerator()
    var accepted = [0, 0, 0, 0]
    for number in Fuzz.cases(2000) {
      let kind = number % accepted.count
      let line =
        switch kind {
        case 0: random.nonsense(pieces)
        case 1: Array("{\"body\":\"b\",".utf8) + random.nonsense(pieces) + Array("}".utf8)
        case 2: random.damaged(record, in: .random(in: 1...4, using: &random), by: record)
        default: random.damaged(record, in: .random(in: 1...4, using: &random))
        }
      do throws(JSONRecord.ParseError) {
        let envelope = try JSONRecord.parseEnvelope(line, template: template, messageIDs: &ids)
        accepted[kind] += 1
        let hasValidTTL = envelope.message.properties.expiration.map { Int($0) != nil } ?? true
        let isForQueue = envelope.exchange.isEmpty && !envelope.routingKey.isEmpty
        let isDamagedRecord = kind > 1
        if !hasValidTTL || (isDamagedRecord && !isForQueue) {
          Issue.record("\(String(decoding: line, as: UTF8.self))")
        }
      } catch {
        if error.reason.isEmpty || error.reason.contains("\n") { Issue.record("\(error)") }
      }
    }
    #expect(accepted[1] > 20)
    #expect(accepted[2] > 0)
    #expect(accepted[3] > 0)
  }

  @Test(arguments: [
    "2026-13-45T25:61:61Z", "2026-13-01T00:00:00Z", "2026-00-01T00:00:00Z", "2026-02-29T00:00:00Z",
    "2026-11-00T00:00:00Z", "2026-11-30T24:00:01Z", "2026-11-30T09:60:00Z", "2026-11-30T09:05:61Z",
    "2026-11-30T09:05:00+24:00", "2026-11-30T09:05:00+01:60", "2026-11-30T09:05:00.Z",
    "2026-11-30T09:05:00Zx",
    "2026-11-30T09:05:00+01", "2026-11-30T09:05:00-+01:00", "2026-11-30T9:05:00Z",
  ])
  func `a time that does not exist is refused`(time: String) {
    #expect(throws: (any Error).self) { try envelope(#"{"body": "x", "timestamp": "\#(time)"}"#) }
  }

  @Test(arguments: ["2028-02-29T24:00:00Z", "2028-02-29T23:59:60Z", "2028-03-01T00:00:00Z"])
  func `a leap day, a leap second and the end of a day are times`(time: String) throws {
    let envelope = try envelope(#"{"body": "x", "timestamp": "\#(time)"}"#)
    #expect(envelope.message.properties.timestamp == 1_835_481_600)
  }
}
