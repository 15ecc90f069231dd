import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Parses a table in chunks whose sizes `chunkSize` chooses.
private func parse(
  _ bytes: [UInt8], _ options: CSVOptions = CSVOptions(), chunkSize: () -> Int = { .max }
) throws(CSVRefusal) -> [String] {
  var parser = CSVParser(options: options, inputName: "stdin")
  var records: [InputRecord] = []
  var unread = bytes[...]
  while !unread.isEmpty {
    let chunk = Array(unread.prefix(chunkSize()))
    unread = unread.dropFirst(chunk.count)
    records += try parser.parse(chunk)
  }
  records += try parser.parse([])
  return records.map { record in
    switch record.content {
    case .object(let json): String(decoding: json, as: UTF8.self)
    case .malformed(let reason): reason
    case .text: "a row without an object"
    }
  }
}

@Suite(.units) struct CSVParserTests {
  private func refusal(_ bytes: [UInt8], _ options: CSVOptions = CSVOptions()) -> String {
    do { return "accepted: \(try parse(bytes, options).count)" } catch { return error.reason }
  }

  private func warnings(_ bytes: [UInt8]) throws -> [String] {
    var parser = CSVParser(options: CSVOptions(), inputName: "stdin")
    _ = try parser.parse(bytes)
    return parser.warnings
  }

  @Test(arguments: [
    "7", "-3.5", "1e-3", "2027-01-04", "2027-01-04T10:00:00Z", "4.1.2027", "1/4/27 9:00 AM",
    "04-JAN-27",
  ])
  func `warns about a header with a number or a date`(name: String) throws {
    let expected =
      "line 2 of stdin is taken as the header, not as a task: 'ok, \(name)' "
      + "(if the table has no header, put a line of names before it)"
    try expect(warnings(Array("\nok;\(name)\na;b\n".utf8)), equals: [expected])
  }

  @Test(arguments: [("0,1,2", false), (",0", false), ("0", true), ("1,2", true), ("0,1,3", true)])
  func `the numbered columns of pandas are a header`(header: String, warns: Bool) throws {
    try expect(warnings(Array("\(header)\n\(header)5\n".utf8)).count, equals: warns ? 1 : 0)
  }

  @Test(arguments: ["", "2nd", "3D", "2027_sales", "T1", "nan", "inf", "-", "+1 day", "10-20", "q1 2027"])
  func `does not warn about an unnamed column, or a name that only resembles a number`(name: String) throws {
    try expect(warnings(Array("\(name);ok\na;b\n".utf8)), equals: [])
  }

  @Test(arguments: [
    "z,a\n007,\"1,50\"\n", "z;a\r\n007;1,50", "z\ta\r007\t1,50\r", "\u{feff}sep=|\r\nz|a\r\n007|1,50\r\n",
    "\"sep=;\"\nz;a\n007;1,50", "\n;\nz;a\n\n;;;\n \n007;1,50\n\"\";\"\"\n", "z;a;;\n007;1,50;;\n",
    "z;a;\n007;1,50\n", " z ; \" a\" \n\"007\";1,50\n", "z, a\n, \n007,  \"1,50\"\n", "z; a;\n007; 1,50;\n",
    "z|a\n007|1,50\n", "\"z\"|\"a\"\r\n \r\n|\r\n\"007\"|\"1,50\"", "z| a\n007| \"1,50\"\n",
  ])
  func `each way to save a table gives the same object`(table: String) throws {
    try expect(parse(Array(table.utf8)), equals: [#"{"z":"007","a":"1,50"}"#])
    try expect(parse(Array(table.utf8)) { 1 }, equals: [#"{"z":"007","a":"1,50"}"#])
  }

  @Test(arguments: [
    ("a,b\n5\" disk, x \n", #"{"a":"5\" disk","b":" x "}"#), ("a\n\"x,y\"\n", #"{"a":"x,y"}"#),
    (",a\n0,x\n", #"{"1":"0","a":"x"}"#), ("a,b,,\n1,2,,4\n", #"{"a":"1","b":"2","4":"4"}"#),
    ("a, b\n \"x, \" y \"\n", #"{"a":" \"x","b":" y "}"#),
    ("a, b,c\n1, 2, 3\n", #"{"a":"1","b":" 2","c":" 3"}"#),
    ("a,,\nx,,\n", #"{"a":"x"}"#), ("\"a;b\",c\n\"1\r\n\"\"\",\\\n", #"{"a;b":"1\r\n\"","c":"\\"}"#),
  ])
  func `values stay as typed, and unnamed columns get numbers`(table: String, object: String) throws {
    try expect(parse(Array(table.utf8)), equals: [object])
  }

  @Test(arguments: [
    ("a,b,a,a\n1,a,3,4\n", #"{"a":"1","b":"a","a_2":"3","a_3":"4"}"#, "a_2, a_3"),
    ("a,a,a_2,a_2\n1,2,3,4\n", #"{"a":"1","a_3":"2","a_2":"3","a_2_2":"4"}"#, "a_3, a_2_2"),
    ("a|a\n1|2\n", #"{"a":"1","a_2":"2"}"#, "a_2"),
  ])
  func `repeated names get numbers that no other column has`(table: String, object: String, names: String)
    throws
  {
    try expect(parse(Array(table.utf8)), equals: [object])
    let expected =
      "line 1 of stdin repeats names, so the later columns become '\(names)' "
      + "(if the table has no header, put a line of names before it)"
    try expect(warnings(Array(table.utf8)), equals: [expected])
  }

  @Test func `only the first row can show that a repeated name is a value`() throws {
    try expect(
      parse(Array("a,a\n1,2\na,a\n3,a\n".utf8)), equals: [#"{"a":"1","a_2":"2"}"#, #"{"a":"3","a_2":"a"}"#])
  }

  @Test func `a given separator ends all doubt`() throws {
    let options = CSVOptions(separator: UInt8(ascii: ";"))
    try expect(parse(Array("sep=,\na,b;c\n1,2;3".utf8), options), equals: [#"{"a,b":"1,2","c":"3"}"#])
    try expect(parse(Array("a\n1,2".utf8), options), equals: [#"{"a":"1,2"}"#])
  }

  @Test(arguments: [
    ("1,1\n", "is the header missing?"), ("1,5;2\n", "is the header missing?"),
    ("a,b, a\nx,y,a\n", #"columns 1 and 3 are both named "a""#),
    ("ada,yes,yes\n\nbob,yes,no\n", "also a value"),
    ("a|a\n\"a\"|x\n", "also a value"), ("x,2027-01-04,2027-01-04\n", "is the header missing?"),
    (",0,1\n", "an unnamed column gets its number"),
    ("a,b\tc\n", #"--csv=',' or --csv='\t'"#), ("Title\na,b\n", "tail -n +2"),
    ("\nTitle;;\na;b;c\n", "tail -n +3"), ("name\nAda\nDoe, Jo\n", #"single column, use --csv='\t'"#),
    ("\"a\":\"b\"\n", "--csv=SEPARATOR"), ("\"a\"|\"b\"\nx\n", "line 1: text after"),
    ("a|b\nx,y\n", "line 2: an unquoted ','"), ("\"a,b\n1,2\n", "line 1: a quote opens"),
    ("a\0,\0b\0\n\0", "iconv -f UTF-16"), ("PK\u{3}\u{4}", "a workbook"),
  ])
  func `an ambiguous table is refused`(table: String, reason: String) {
    #expect(refusal(Array(table.utf8)).contains(reason))
  }

  @Test func `bytes that are not UTF-8 refuse the table, or their row if that is too late`() throws {
    let table = Array("a,b\n1,2\n3,".utf8) + [0xe4, 0x0a]
    #expect(refusal(table).contains("line 3: not UTF-8"))
    try #expect(parse(table) { 1 }.last?.contains("iconv") == true)
    #expect(refusal([0xff, 0xfe, 0x61, 0, 0x0a, 0, 0x3d, 0xd8]).contains("iconv"))
  }

  @Test(arguments: ["\n", "\r\n", "\r"])
  func `a malformed row fails alone, and is named by its lines`(newline: String) throws {
    let table = "a,b\n1\n\n\"x\ny\",2,\n\"x\"y,2\n1,2\n\"x\ny\",\"z\n3,4\n".replacing("\n", with: newline)
    try expect(
      parse(Array(table.utf8)),
      equals: [
        "line 2 of stdin: 1 cell, but the header has 2",
        "lines 4-5 of stdin: 3 cells, but the header has 2; if every row ends with a separator, add one to the header",
        "line 6 of stdin: text after a closing quote; double each quote inside quotes", #"{"a":"1","b":"2"}"#,
        "line 9 of stdin: a quote opens and never closes, so all later lines belong to its row",
      ])
  }

  @Test(arguments: [
    ("yes|no\nyes\na|b\n", [#"{"yes|no":"yes"}"#, #"{"yes|no":"a|b"}"#]),
    ("a|b\n\"x|y\"\n", [#"{"a|b":"x|y"}"#]),
    ("a|b,c\n1|2,3\n", [#"{"a|b":"1|2","c":"3"}"#]), ("\"a|b\"\n1|2\n", [#"{"a|b":"1|2"}"#]),
    ("sep=;\na|b\n1|2\n", [#"{"a|b":"1|2"}"#]), ("command\nls | wc\n", [#"{"command":"ls | wc"}"#]),
    ("a|b\n", []),
  ])
  func `a pipe is text unless it is the only separator of the header, and in the first row`(
    table: String, objects: [String]
  ) throws {
    try expect(parse(Array(table.utf8)), equals: objects)
  }

  @Test(arguments: [
    ("a,b\n", "a,b\n3,4\n"), ("a,b\n", "\u{feff}\"a\" , \"b\"\r\n3, 4\r\n"), ("a, b\n", "a,b,,\n3,4\n"),
    ("sep=,\na,b\n", "\u{feff}sep=,\na,b\n3,4\n"), ("a,b\n", "sep=,\na,b\n3,4\n"),
  ])
  func `concatenated tables give their rows`(header: String, second: String) throws {
    let table = Array("\(header)1,2\n\(second)".utf8)
    try expect(parse(table), equals: [#"{"a":"1","b":"2"}"#, #"{"a":"3","b":"4"}"#])
    try expect(warnings(table).count, equals: 1)
  }

  @Test func `only the first repetition of the header gets a warning`() throws {
    try expect(
      warnings(Array("ä|ö\n1|2\nä|ö\nä|ö\n".utf8)),
      equals: ["line 3 of stdin: the header comes again; skipping all rows that repeat it"])
  }

  @Test(arguments: ["a\na\n", "a,\na,\n", "0,-1.5\n0,-1.5\n", "0,1\n1,0\n", "a,b\nA,B\n", "ab,c\na,bc\n"])
  func `a row that may be data is a task, without a warning about that row`(table: String) throws {
    try expect(parse(Array(table.utf8)).count, equals: 1)
    try expect(warnings(Array(table.utf8)).filter { !$0.hasPrefix("line 1 ") }, equals: [])
  }

  @Test func `the header's names in another order are a task, with one warning`() throws {
    let table = Array("from,to\nto,from\nto,from\n".utf8)
    try expect(parse(table).count, equals: 2)
    try #expect(warnings(table).map { $0.contains(#/^line 2 .* another order.* -f/#) } == [true])
  }

  @Test(
    arguments: [
      (",Report,\na,b,c\n", nil), ("sep=;\nReport;\na;b\n", nil), ("Report;\na;b\n", ";"),
      ("Report|\na|b\n", nil),
    ] as [(String, Character?)])
  func `a title between empty cells is refused, and no separator is advised`(
    table: String, separator: Character?
  ) {
    let reason = refusal(Array(table.utf8), CSVOptions(separator: separator?.asciiValue))
    #expect(reason.contains(#/tail -n .*; otherwise, name the other columns$/#))
  }

  @Test func `a single name is no title if it is the last, or has no value to its right`() throws {
    try expect(
      parse(Array(",a,\n0,x,\n1\n".utf8)),
      equals: [#"{"1":"0","a":"x"}"#, "line 3 of stdin: 1 cell, but the header has 3"])
    try expect(parse(Array(",a\n0,x,y\n".utf8)), equals: ["line 2 of stdin: 3 cells, but the header has 2"])
  }

  @Test(arguments: [("a,b\n1,2,,\n", "add 2 to the header"), ("a,b\n1,2,3,\n", "the header has 2")])
  func `only empty extra cells get the advice to extend the header`(table: String, end: String) throws {
    try #expect(parse(Array(table.utf8)).first?.hasSuffix(end) == true)
  }

  @Test(arguments: [
    "id\ttitle\n1\t\"Heroes\n2\tLow\n3\tsingle 12\"\n", "id|title\r\n1|\"Heroes\r\n2|Low\r\n3|12\"\r\n",
    "title|id\n\"Heroes|1\nLow|2\n3|12\"\n",
  ])
  func `rows that a quote of a database joins fail`(table: String) throws {
    try #expect(parse(Array(table.utf8)).map { $0.hasPrefix("lines 2-4 of stdin: quotes join") } == [true])
  }

  @Test(arguments: [
    "\"a\"\t\"b\"\n1\t\"x\n2\ty\"\n", "a,b\n1,\"x\n2,y\"\n", "a\tb\n1\t\"x\ny\"\n", "a\tb\n1\t\"x\n\ty\"\n",
    "a|b\n1|\"x\n\n2|y\"\n", "sep=|\na\n\"x\ny\"\n",
  ])
  func `other rows over several lines are tasks`(table: String) throws {
    try #expect(parse(Array(table.utf8)).map { $0.hasPrefix("{") } == [true])
  }

  @Test(arguments: ["b.jpeg2\n", "b.jpeg\n", "b.jpg\r\nc.jpg\r\n"])
  func `ASCII after UTF-16 fails, and the rows before it stream`(appended: String) throws {
    let start = try #require("\u{feff}file\r\n漢字\r\n".data(using: .utf16LittleEndian))
    let table = Array(start) + Array(appended.utf8)
    for size in [1, 3, 1000] {
      let records = try parse(table) { size }
      #expect(records.dropLast() == [#"{"file":"漢字"}"#])
      #expect(records.last?.hasPrefix("line 3 of stdin: only the table's beginning is UTF-16") == true)
    }
    var options = CSVOptions()
    options.onlyChecks = true
    #expect(refusal(table, options).hasPrefix("line 3: only"))
  }

  @Test func `a row without end is refused`() {
    var options = CSVOptions()
    options.sizeLimit = 8
    #expect(refusal(Array("a\n\"1\n2\n3\n4\n5\n".utf8), options).contains(#/^line 2: a quote .* larger/#))
    let error = #expect(throws: CSVRefusal.self) { try parse(Array("a\n123456789".utf8), options) }
    #expect(error?.kind == .tooLarge)
    #expect(
      refusal(Array(repeating: UInt8(ascii: ","), count: CSVScanner.maxCellCount)).contains("more than"))
  }

  @Test(arguments: ["\u{1}\u{7f}", "\u{80}\u{9f}\u{a0}ä🧀", "\"a\"\"\\\t\"", "plain", ""])
  func `a row whose object exceeds the limit by one byte fails alone`(cell: String) throws {
    let table = Array("a,b,\n1,\n22,\(cell),\n3,\n".utf8)
    let objects = try parse(table)
    var options = CSVOptions()
    options.sizeLimit = objects[1].utf8.count
    try expect(parse(table, options), equals: objects)
    options.sizeLimit -= 1
    let reason = "line 3 of stdin: as JSON, the row is larger than 0 MiB, which RabbitMQ never accepts"
    try expect(parse(table, options), equals: [objects[0], reason, objects[2]])
  }

  @Test func `a header whose names exceed the limit as JSON refuses the table`() {
    var options = CSVOptions()
    options.sizeLimit = 12
    #expect(
      refusal(Array("\n\u{1}\u{1}\nx\n".utf8), options).hasPrefix("line 2: as JSON, the header is larger"))
  }

  @Test func `a refusal quotes only the beginning of a long name`() {
    let name = String(repeating: "n", count: 1000)
    #expect(
      refusal(Array("\(name),\(name)\n\(name),x\n".utf8)).contains(#"both named "\#(name.prefix(200))"…, "#))
  }

  @Test func `the rows below a long header are built in batches, and none is lost after a stop`() throws {
    let name = String(repeating: "n", count: 30_000)
    let values = (0..<1000).map(String.init)
    let table = Array("\(name)\n\(values.joined(separator: "\n"))\n".utf8)
    var parser = CSVParser(options: CSVOptions(), inputName: "stdin")
    #expect(try parser.parse(table).count < values.count / 3)

    let directory = try ScratchDirectory()
    defer { withExtendedLifetime(directory) {} }
    let path = "\(directory.path)/table"
    try Data(table).write(to: URL(filePath: path))
    for isStopping in [false, true] {
      let reader = CSVReader([.file(FilePath(path))], options: CSVOptions(keepsText: true)) { _ in }
      var texts: [String] = []
      while case .record(let record) = reader.next(bufferedOnly: isStopping && !texts.isEmpty) {
        texts.append(String(decoding: record.text, as: UTF8.self))
      }
      #expect(texts == values)
    }
  }

  @Test func `random bytes give objects or reasons, whatever the chunks are`() throws {
    var random = SeededRandom(seed: 1)
    let starts: [[UInt8]] = [
      [], Array("a,b\n".utf8), Array("a\n".utf8), Array("a| b\n".utf8), [0xff, 0xfe], [0xfe, 0xff],
    ]
    let pieces = [
      "a", "ä", "🧀", ",", ";", "\t", "\"", "\"\"", " ", "\n", "\r", "\0", "\\", "sep=", "\u{feff}", "|",
    ]
    for number in Fuzz.cases(3000) {
      let noise = (0..<number % 40).map { _ in UInt8.random(in: 0...255, using: &random) }
      let bytes =
        starts[number % starts.count] + (number % 3 == 0 ? noise : random.nonsense(pieces, upTo: 24))
      let chunked = try? parse(bytes) { Int.random(in: 1...5, using: &random) }
      guard let records = try? parse(bytes) else { continue }
      #expect(chunked == records, "\(bytes)")
      for record in records where !record.hasPrefix("line") { _ = try JSONParser.parse(Array(record.utf8)) }
    }
  }
}

@Suite(.alone) struct CSVFromPythonTests {
  /// Prints random tables, each as a line with its bytes in base64, and a line with its objects between TABs.
  private static let script = #"""
    import base64, csv, io, json, random, sys
    random.seed(1)
    for _ in range(int(sys.argv[1])):
        names = random.sample(["id", "File Name", "größe", 'a"b', "x\ny"], random.randint(2, 5))
        rows = [["".join(random.choices('a0ä€🧀,;\t"\\ \r\n', k=random.randint(0, 5))) for _ in names]
                for _ in range(random.randint(1, 6))]
        dialect = dict(delimiter=random.choice(",;\t"), quoting=random.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]))
        if dialect["delimiter"] == "\t":
            # Without a quote in the header, a row whose lines each look like a row would fail.
            names[0] += '"'
        lines = []
        for row in [names] + rows:
            # Older versions quote only the characters of their line ending, so that is replaced afterwards.
            csv.writer(line := io.StringIO(), **dialect).writerow(row)
            lines.append(line.getvalue()[:-2])
        text = random.choice(["\n", "\r\n", "\r"]).join(lines + [""] * random.randint(0, 2))
        encoding = random.choice([None, "utf-8", "utf-16-le", "utf-16-be"])
        print(base64.b64encode(("\ufeff" + text).encode(encoding) if encoding else text.encode()).decode())
        objects = [dict(zip(names, row)) for row in rows if any(row)]
        print("", *(json.dumps(each, ensure_ascii=False, separators=",:") for each in objects), "", sep="\t")
    """#

  @Test func `tables that Python writes are read back, in chunks that end at any byte`() throws {
    let count = Fuzz.count(200)
    let lines = try Program("/usr/bin/python3", ["-Xutf8", "-c", Self.script, "\(count)"]).succeed()
      .outputLines
    try #require(lines.count == 2 * count)
    var random = SeededRandom(seed: 2)
    for number in Fuzz.cases(200) {
      let table = Array(try #require(Data(base64Encoded: lines[2 * number])))
      let objects = lines[2 * number + 1].split(separator: "\t").map(String.init)
      for maxSize in [1, 9, 1000] {
        try expect(parse(table) { Int.random(in: 1...maxSize, using: &random) }, equals: objects)
      }
    }
  }
}
