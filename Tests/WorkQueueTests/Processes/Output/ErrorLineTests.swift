import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ErrorLineTests {
  private static let frame = "\tat com.example.Job.step(Job.java:17)\n"
  private static let footer = "\nNode.js v20.20.2\n"

  /// Returns the headers of a task whose command has written this, in pieces that do not end with its lines.
  private func headers(after stderr: String) -> FieldTable {
    var recorder = StderrRecorder()
    let bytes = Array(stderr.utf8)
    for start in stride(from: 0, to: bytes.count, by: 4096) {
      recorder.append(Array(bytes[start...].prefix(4096)))
    }
    var headers: FieldTable = [TaskHeaders.errorLine: .text("of an earlier attempt")]
    recorder.excerpt.record(in: &headers)
    return headers
  }

  @Test(arguments: [
    ("reading\nno room", "no room"),
    ("no room \r\n\r\n \t\n", "no room"),
    ("10%\r20%\rno room\n", "no room"),
    ("\u{1b}[1;31mno room\n\u{1b}(B\u{1b}[m\n", "no room"),
    ("Exception: outer\n\(frame)Caused by: inner\n\(frame)\t... 3 more\n", "Caused by: inner"),
    ("TypeError: no width\n\u{1b}[90m    at main (job.js:3:9)\u{1b}[39m\n\(footer)", "TypeError: no width"),
    ("Error: ENOENT\n    at main {\n  errno: -2,\n  info: {\n    a: 1\n  }\n}\n\(footer)", "Error: ENOENT"),
    ("[Error: ENOENT] {\n  errno: -2\n}\n\(footer)", "[Error: ENOENT]"),
    ("thrown\n(Use `node --trace-uncaught ...` to show where)\n\(footer)", "thrown"),
    ("Traceback:\n  File \"job.py\", line 1\nKeyError: 'width'\n", "KeyError: 'width'"),
    ("Error: cannot load\n\nCaused by:\n    no such file\n", "no such file"),
    ("int main() {\n    ^ expected a brace\n", "^ expected a brace"),
    ("at least one file is needed\n", "at least one file is needed"),
    ("unexpected\n}\n", "}"),
    (frame, "at com.example.Job.step(Job.java:17)"),
  ])
  func `is the last line before the end of a stack trace`(stderr: String, line: String) {
    let headers = headers(after: stderr)
    #expect(TaskHeaders.errorLine(in: headers) == line)
    #expect(headers[TaskHeaders.errorLine] == nil)
  }

  @Test(arguments: [
    "Error: CAUSE\nEmitted 'error' event on ReadStream instance at:\n    at emit {\n  errno: -2\n}\n\(footer)",
    "j.rb:1:in `f': CAUSE (KeyError)\n\tfrom j.rb:2:in `f'\n\t ... 9 levels...\n\tfrom j.rb:4:in `<main>'\n",
    "j.rb:2:in 'f': CAUSE\n\n a.upcas\n  ^^^^^^\nDid you mean?  upcase\n\tfrom j.rb:4:in '<main>'\n",
    "cannot copy\n\tfrom CAUSE\n",
    "thread 'main' panicked at j.rs:1:6:\nCAUSE\n  left: 1\n right: 2\nnote: run with `RUST_BACKTRACE=1`\n",
    "thread 'main' panicked at 'CAUSE', j.rs:1:6\nnote: run with `RUST_BACKTRACE=1`\n",
    "thread 'main' panicked at j.rs:1:6:\nCAUSE\nstack backtrace:\n   0: j::main\nnote: `RUST_BACKTRACE=full`\n",
    "Error: CAUSE\n\nStack backtrace:\n   0: j::main\n   1: start\n             at start.c:3\n",
    "Error: cannot load\n\nCaused by:\n    0: cannot open\n    1: CAUSE\n",
    "panic: CAUSE\n\ngoroutine 1 [running]:\nmain.main()\n\t/j.go:4 +0x9d\nexit status 2\n",
    "panic: CAUSE\n[signal SIGSEGV]\n\ngoroutine 6 [running]:\nmain.f(...)\n\t/j.go:3\ncreated by main.main\n\t/j.go:4 +0x85\n",
    "checking\n\tj.go:4: CAUSE\n",
    "converting\nexit status 1 of CAUSE\n",
    "starting\nCAUSE\n\tat main.go:12\n", "starting\nerror: CAUSE\n\tmain.go:12\n",
    "old.rb:1:in `x': warning: deprecated\nError: CAUSE\n\tfrom job.rb:2:in `<main>'\n",
    "starting\nCAUSE without a colon\n\t/src/job.go:4\n", "starting\nCAUSE\n\t/src/job.go:4\n",
    "starting\nCAUSE in job.yml (line 3)\n\t/src/job.go:4\n",
    "CAUSE\nexample.org/job.(*Job).run\n\t/j.go:3\nmain.main\n\t/j.go:9\n",
    "panic: CAUSE\n\ngoroutine 1 [running]:\npanic({0x4a, 0x5b})\n\t/panic.go:7 +0x1\nmain.(*J).f(0x1, 0x2)\n\t/j.go:4 +0x9d\n",
    "Error: Cannot find module 'CAUSE'\nRequire stack:\n- /b.js\n- /a.js\n    at load {\n  code: 1\n}\n\(footer)",
    "Problems:\n- too wide\n- CAUSE\n",
    "j.rb:1:in '<main>': CAUSE (NoMethodError)\n\nnil.x\n   ^^\n",
    "j.rb:1:in `<main>': CAUSE (NameError)\n\nfo\n^^\nDid you mean?  for\n",
    "j.rb:1:in `<main>': CAUSE (NameError)\nDid you mean?  for\n               fork\n",
    "j.rb:1:in `<main>': rescued (KeyError)\nCAUSE\n", "no such option\nDid you mean? --CAUSE\n",
  ])
  func `is the error before the traces of Node, Ruby, Rust and Go`(stderr: String) throws {
    let expected = try #require(stderr.split(separator: "\n").first { $0.contains("CAUSE") })
    #expect(TaskHeaders.errorLine(in: headers(after: stderr)) == String(expected.drop(while: \.isWhitespace)))
  }

  @Test(arguments: ["", "\n \n"])
  func `a command that has said nothing has none`(stderr: String) {
    #expect(TaskHeaders.errorLine(in: headers(after: stderr)) == nil)
  }

  @Test(arguments: [60, 6000])
  func `outlasts a long trace, whose end stays the tail`(frameCount: Int) {
    let stderr = "starting\nno such bucket\n" + String(repeating: Self.frame, count: frameCount)
    let headers = headers(after: stderr)
    #expect(TaskHeaders.errorLine(in: headers) == "no such bucket")
    #expect(headers[TaskHeaders.stderr] == .text(String(stderr.suffix(1024))))
  }

  @Test func `a long line keeps both ends`() throws {
    let headers = headers(after: "Error: \(String(repeating: "é", count: 5000)) refused\n")
    let line = try #require(TaskHeaders.errorLine(in: headers))
    #expect(line.wholeMatch(of: /Error: é+…é+ refused/) != nil)
    #expect(line.utf8.count < 1030)
  }

  @Test func `is not the cut frame with which the tail from an earlier version begins`() {
    let tail = String(String(repeating: Self.frame, count: 60).suffix(1024))
    #expect(
      TaskHeaders.errorLine(in: [TaskHeaders.stderr: .text(tail)]) == "at com.example.Job.step(Job.java:17)")
  }
}
