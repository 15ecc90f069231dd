import SystemSupport
import TestSupport
import Testing

@testable import AMQP

@Suite(.units) struct AddressTests {
  /// Returns the default address for the host "h", with the changes that `change` makes.
  private static func address(_ change: (inout Address) -> Void = { _ in }) -> Address {
    var address = Address.localDefault
    address.host = "h"
    change(&address)
    return address
  }

  static let good: [(String, Address)] = [
    ("amqp://h", address()),
    ("amqp://h/", address()),
    ("amqp://h/%2f", address()),
    ("  AMQP://h\n", address()),
    ("amqp://", address { $0.host = "localhost" }),
    (
      "amqp:///v",
      address {
        $0.host = "localhost"
        $0.vhost = "v"
      }
    ),
    ("amqp://h/a%20b", address { $0.vhost = "a b" }),
    ("amqp://h/K%C3%A4se", address { $0.vhost = "Käse" }),
    ("amqp://h/Käse", address { $0.vhost = "Käse" }),
    ("amqp://h:1", address { $0.port = 1 }),
    (
      "amqps://h",
      address {
        $0.port = 5671
        $0.tls = .init()
      }
    ),
    ("amqp://[::1]", address { $0.host = "::1" }),
    (
      "amqp://[fe80::1]:15672/v",
      address {
        $0.host = "fe80::1"
        $0.port = 15_672
        $0.vhost = "v"
      }
    ),
    (
      "amqp://u:p@h",
      address {
        $0.username = "u"
        $0.password = "p"
      }
    ),
    (
      "amqp://u:@h",
      address {
        $0.username = "u"
        $0.password = ""
      }
    ),
    (
      "amqp://u:p@ss:w@h:7/v",
      address {
        $0.username = "u"
        $0.password = "p@ss:w"
        $0.port = 7
        $0.vhost = "v"
      }
    ),
    (
      "amqp://u:a/b,c%40@h",
      address {
        $0.username = "u"
        $0.password = "a/b,c@"
      }
    ),
    (
      "amqp://u:a%3fb@h?heartbeat=1",
      address {
        $0.username = "u"
        $0.password = "a?b"
        $0.heartbeat = .seconds(1)
      }
    ),
    (
      "amqp://u%3a:%25%c3%a9@h",
      address {
        $0.username = "u:"
        $0.password = "%é"
      }
    ),
    (
      "amqp://h/v?heartbeat=0&connection_timeout=2500",
      address {
        $0.vhost = "v"
        $0.heartbeat = .zero
        $0.connectTimeout = .milliseconds(2500)
      }
    ),
    (
      "amqp://h?channel_max=0&frame_max=4096&depth=2&password=x&fail_if_no_peer_cert=true",
      address {
        $0.ignoredParameters = ["channel_max", "frame_max", "depth", "password", "fail_if_no_peer_cert"]
      }
    ),
    ("amqp://h?heartbeat=1&heartbeat=2&", address { $0.heartbeat = .seconds(2) }),
    ("amqp://h?auth_mechanism=PLAIN", address()), ("amqp://h?auth_mechanism=amqplain", address()),
    ("amqp://h?auth_mechanism=external&auth_mechanism=plain", address()),
    (
      "amqps://h?auth_mechanism=external&auth_mechanism=plain",
      address {
        $0.port = 5671
        $0.tls = .init()
        $0.mechanism = .external
      }
    ),
    (
      "amqps://h?cacertfile=/c%20a.pem&certfile=c&keyfile=k&verify=verify_none",
      address {
        $0.port = 5671
        var tls = Address.TLSSettings()
        tls.caFile = "/c a.pem"
        tls.certificateFile = "c"
        tls.keyFile = "k"
        tls.verifiesPeer = false
        $0.tls = tls
      }
    ),
    (
      "amqps://h?server_name_indication=n&verify=verify_peer&auth_mechanism=External",
      address {
        $0.port = 5671
        $0.tls = .init()
        $0.mechanism = .external
        $0.tls?.serverName = "n"
      }
    ),
    (
      "amqps://h?server_name_indication=n&server_name_indication=disable",
      address {
        $0.port = 5671
        $0.tls = .init()
        $0.tls?.sendsServerName = false
      }
    ),
  ]

  @Test(arguments: good)
  func `parses a valid AMQP URL`(url: String, expected: Address) throws {
    try expect(Address(url: url), equals: expected)
  }

  static let bad: [(String, String)] = [
    ("", "amqps://"), ("h", "amqps://"), ("http://h", "amqps://"), ("amqp:/h", "amqps://"),
    ("amqp:h", "amqps://"), ("amqp://u@h", "user name without a password"),
    ("amqp://@h", "user name without a password"),
    ("amqp://h//", "contains a '/'; write %2f"), ("amqp://h/a/b", "contains a '/'"),
    ("amqp://h/%2f/;password=x", "if the last part is a queue"),
    ("amqp://h/%2f/messages?x=1", "if 'messages' is a queue, it belongs after -q; otherwise, write %2f"),
    ("amqp://h/%00", "%00"),
    ("amqp://h/%zz", "'%'"), ("amqp://h/%4", "'%'"), ("amqp://h/%", "'%'"), ("amqp://h/%ff", "not UTF-8"),
    ("amqp://h/%C3", "not UTF-8"), ("amqp://h:", "port"), ("amqp://h:0", "port"), ("amqp://h:65536", "port"),
    ("amqp://h:+5672", "port"), ("amqp://h: 5672", "a space"), ("amqp://h:5672x", "port"),
    ("amqp://h:99999999999999999999", "port"), ("amqp://h:-1", "port"), ("amqp://h#x", "'#'"),
    ("amqp://h/a b", "a space"), ("amqp://h/\u{1b}[2J", "control"), ("amqp://[::1", "IPv6"),
    ("amqp://[::1]x", "IPv6"), ("amqp://[]", "IPv6"), ("amqp://::1", "in brackets"),
    ("amqp://u:p@fe80::1:5672/v", "in brackets"), ("\"amqp://h\"", "a quote"),
    ("WORKQ_URL=amqp://h", "a variable's name"), ("amqp://h/\u{a0}", "a non-breaking space"),
    ("\u{feff}amqp://h", "amqps://"), ("amqp://u:a#b@h", "write %23"),
    ("amqp://u:100%sure@h", "write %25"), ("amqp://u:a b@h", "write %20"),
    ("amqp://h/\(String(repeating: "v", count: 256))", "255 bytes"), ("amqp://h?x=1", "'x' is unknown"),
    ("amqp://h?he%1bat=1", "'he?at' is unknown"), ("amqp://h?heartbeat", "no value"),
    ("amqp://h?heartbeat=", "no value"), ("amqp://h?heartbeat=-1", "heartbeat is no"),
    ("amqp://h?heartbeat=1s", "heartbeat is no"), ("amqp://h?heartbeat=65536", "heartbeat is no"),
    ("amqp://h?verify=verify_none", "needs amqps"),
    ("amqp://h?cacertfile=x", "needs amqps"), ("amqps://h?certfile=x", "need each other"),
    ("amqps://h?keyfile=x", "need each other"), ("amqps://h?verify=no", "verify_peer"),
    ("amqp://h?auth_mechanism=external", "needs amqps"), ("amqps://h?auth_mechanism=x", "auth_mechanism"),
    ("amqp://u:p?w@h", "'?' before a '@'"), ("amqp://h?x=a@b", "'?' before a '@'"),
    ("amqp://one,two", "each URL must begin"), ("amqp://one:1,two:2", "each URL must begin"),
  ]

  @Test(arguments: bad)
  func `refuses an invalid URL and names the reason`(url: String, reason: String) {
    let error = #expect(throws: AMQPError.self) { try Address(url: url) }
    #expect(error?.kind == .badAddress)
    #expect(error?.detail.contains(reason) == true, "\(error?.detail ?? "")")
  }

  @Test func `ignores the parameters of other programs in a shared URL`() throws {
    let url = "amqp://h?heartbeat=7&socket_timeout=5&locale&verify=verify_peer"
    let address = try Address(url: url, isShared: true)
    #expect(address.heartbeat == .seconds(7))
    #expect(address.ignoredParameters == ["socket_timeout", "locale", "verify"])
    #expect(throws: AMQPError.self) { try Address(url: url) }
    #expect(throws: AMQPError.self) { try Address(url: "amqps://h?verify=no", isShared: true) }
  }

  @Test func `splits a list of URLs at commas, except inside a password`() throws {
    let list = try Address.parseList("amqp://u:a,b@one:1/v, AMQPS://two,amqp://three?heartbeat=1")
    #expect(list.map(\.host) == ["one", "two", "three"])
    #expect(list[0].password == "a,b")
    let error = #expect(throws: AMQPError.self) { try Address.parseList("amqp://one,amqp://two:x") }
    #expect(error?.detail.hasPrefix("URL 2 of 2: ") == true)
    #expect(throws: AMQPError.self) { try Address.parseList("amqp://one,two") }
    try expect(Address.parseList("amqp://one/v,amqp://two/v, ").map(\.vhost), equals: ["v", "v"])
    #expect(throws: AMQPError.self) { try Address.parseList("") }
  }

  @Test(arguments: [
    ("amqp://u:secret@h/", "h:5672/"), ("amqp://h/v", "h:5672/v"), ("amqps://[::1]", "[::1]:5671/"),
    ("amqp://h/%1b%5b2J", "h:5672/%1b[2J"),
  ])
  func `a location omits credentials and escapes control characters`(url: String, location: String) throws {
    try expect(Address(url: url).location, equals: location)
  }

  @Test func `the URL parser handles random input, and no error contains the password`() {
    var random = SeededRandom(seed: 4)
    let fragments = [
      "amqp://", "amqps://", "user:", ":hunter2@", "hunter2", "@", ":", "/", "?", "&", "=", "#", ",", "[",
      "]", "%", "%2f", "%00", "%c3", "%zz", "h", "5672", "heartbeat=1", "verify=", "\u{1b}", " ", "é", "\n",
    ]
    var accepted = 0
    for _ in Fuzz.cases(1000) {
      var url = Bool.random(using: &random) ? "amqp://" : "amqp://user:hunter2@"
      for _ in 0..<Int.random(in: 0...8, using: &random) {
        url += fragments.randomElement(using: &random) ?? ""
      }
      do throws(AMQPError) {
        accepted += try Address.parseList(url).count
      } catch {
        // If "hunter2" occurs after the last "@", it is not a password, and an error may quote it.
        if !(url.split(separator: "@").last ?? "").contains("hunter2") {
          #expect(!error.detail.contains("hunter2"), "\(url)")
        }
      }
    }
    #expect(accepted > 50)
  }

  @Test(arguments: [
    "amqp://guest:guest@localhost:5672/%2f", "amqp://a%40b:p%2f%3a%2c%25%3f%23%20%c3%a9@host:1/v%2fh",
    "amqp://:token@h:5672/v",
    "amqp://me:@[fe80::1%25eth0]:5672/jobs?heartbeat=0&connection_timeout=1500",
    "amqps://guest:guest@h:5671/v?auth_mechanism=external&cacertfile=/a%26b&certfile=/c&keyfile=/k"
      + "&verify=verify_none&server_name_indication=mq",
    "amqps://guest:guest@h:5671/v?server_name_indication=disable",
  ])
  func `writes the URL that it has read`(url: String) throws {
    try expect(Address(url: url).secretURL, equals: url)
  }

  @Test func `writes the path of a certificate so that it holds in another directory`() throws {
    let address = try Address(url: Address(url: "amqps://h?cacertfile=ca.pem").secretURL)
    #expect(address.tls?.caFile == FilePath.currentDirectory.map { $0 + "/ca.pem" })
  }
}
