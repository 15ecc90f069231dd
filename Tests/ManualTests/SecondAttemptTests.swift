import Foundation
import TestSupport
import Testing

/// Runs recipes with the text of their page, and lets their first attempt fail.
@Suite(.live) struct SecondAttemptTests {
  private static let queueTypes = ["classic", "quorum"]

  /// Returns the commands of the recipe that uses this queue.
  private func commands(ofRecipeFor queue: String) throws -> [String] {
    let recipe = Example.all.first { $0.place.hasPrefix("docs/recipes.md:") && $0.queues.contains(queue) }
    return try #require(recipe).steps.map(\.command)
  }

  /// Runs the commands in one shell, which must succeed, and returns the stdout of the last command.
  private func run(_ commands: [String], type: String) throws -> [String] {
    let steps = commands.map { Example.Step(command: $0) }
    let example = Example(place: "", preparation: "export WORKQ_QUEUE_TYPE=\(type)", steps: steps)
    let host = try VirtualHost.take()
    let (result, outputs) = try example.run(at: host.url)
    try #require(result.status == 0, "\(result.error)\(outputs)")
    try host.giveBack()
    return try #require(outputs.last).stdout
  }

  // MARK: Make a command safe to repeat

  @Test(arguments: queueTypes)
  func `the guard of the key parks a task without an id, and runs a task with an id`(type: String) throws {
    let page = try #require(Example.markdown.first { $0.name == "docs/recipes.md" }).lines.joined()
    let keyGuard = try #require(page.firstMatch(of: /`(: [^`]*WORKQ_MESSAGE_ID[^`]*)`/)?.1)
    let writeScript = """
      cat >store <<'END'
      \(keyGuard)
      echo "$WORKQ_MESSAGE_ID $(cat)" | tee -a table
      END
      """
    let commands = [
      writeScript,
      "workq publish -q orders --message-id order-17 'with an id'",
      #"amqp-publish --url "$AMQP_URL" -r orders -b 'without an id'"#,
      "workq work orders --count 2 --max-attempts 1 -- sh store || test $? = 1",
      #"cat table; workq peek orders.failed --json | jq -r '"parked: \(.body)"'"#,
    ]
    try expect(run(commands, type: type), equals: ["order-17 with an id", "parked: without an id"])
  }

  // MARK: Download files

  /// Returns commands that start a proxy, which cuts off its first reply to each URL, and that stop it when the shell exits.
  ///
  /// Like a real server, the proxy answers 304 if the client has a file that is newer than the proxy's own.
  /// With `stalls`, the proxy keeps the connection of a cut reply open until the client closes it.
  private func startProxy(framing: String, stalls: Bool = false) -> String {
    #"""
    cat >proxy.py <<'END'
    import http.server, sys
    seen_urls = set()
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        def do_GET(self):
            is_unchanged = "If-Modified-Since" in self.headers
            self.send_response(304 if is_unchanged else 200)
            self.send_header("Last-Modified", "Mon, 01 Jan 2001 00:00:00 GMT")
            self.send_header("Connection", "close")
            if is_unchanged:
                return self.end_headers()
            if sys.argv[1] == "length":
                self.send_header("Content-Length", "10")
                start, end = b"start\n", b"end\n"
            else:
                self.send_header("Transfer-Encoding", "chunked")
                start, end = b"6\r\nstart\n\r\n", b"4\r\nend\n\r\n0\r\n\r\n"
            self.end_headers()
            is_cut = self.path not in seen_urls
            seen_urls.add(self.path)
            self.wfile.write(start if is_cut else start + end)
            if is_cut and sys.argv[2] == "true":
                self.rfile.read()
    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    print(server.server_port, flush=True)
    server.serve_forever()
    END
    mkfifo port
    # The subshell keeps the proxy from being a job, for which the end of an example would wait.
    (python3 proxy.py \#(framing) \#(stalls) >port & echo $! >pid)
    read -r proxy <pid
    trap 'kill $proxy' EXIT
    read -r port <port
    export http_proxy=http://127.0.0.1:$port
    """#
  }

  @Test(arguments: ["length", "chunks"], queueTypes)
  func `a download that is cut off is completed by its retry`(framing: String, type: String) throws {
    let preparation = [startProxy(framing: framing), "echo http://example.org/2026/report.pdf >urls"]
    let recipe = try commands(ofRecipeFor: "downloads")
    let file = try run(preparation + recipe + ["cat example.org/2026/report.pdf"], type: type)
    #expect(file == ["start", "end"])
  }

  @Test(arguments: queueTypes) func `a download that stalls is completed by its retry`(type: String) throws {
    let urls = "echo http://example.org/2026/report.pdf >urls"
    let preparation = [startProxy(framing: "length", stalls: true), urls]
    let original = try commands(ofRecipeFor: "downloads")
    let limit = "--speed-time 900"
    try #require(original.joined().contains(limit), "without a limit to shorten, the download would hang")
    // Only the first attempt gets the short limit, so that a busy machine cannot fail the retry.
    let recipe = original.map { $0.replacing(limit, with: "--speed-time $((WORKQ_ATTEMPT == 1 ? 1 : 900))") }
    let file = try run(preparation + recipe + ["cat example.org/2026/report.pdf"], type: type)
    #expect(file == ["start", "end"])
  }

  @Test func `a URL cannot write outside the directory of the downloads`() throws {
    let urls = "printf 'http://example.org/%s.pdf\\n' 2026/report ../../outside >urls"
    let preparation = [startProxy(framing: "length"), "mkdir mirror; cd mirror; \(urls)"]
    let recipe = try commands(ofRecipeFor: "downloads")
    let inspection = "find .. -name 'outside*'; workq failed downloads --json | jq -r .error"
    try expect(run(preparation + recipe + [inspection], type: "classic"), equals: ["exit status 65"])
  }

  @Test func `a download's name has no password or fragment, and a directory's name is its index`() throws {
    let urls =
      "printf 'http://%s\\n' bob:secret@example.org/a/b.pdf#page=2 example.org/a/ 'example.org?a@b' >urls"
    let recipe = try commands(ofRecipeFor: "downloads")
    let inspection = "find . -path '*example.org*' -type f ! -name '*.part' | LC_ALL=C sort"
    let files = try run([startProxy(framing: "length"), urls] + recipe + [inspection], type: "classic")
    #expect(files == ["./example.org/a/b.pdf", "./example.org/a/index.html", "./example.org?a@b/index.html"])
  }

  // MARK: Postpone one task

  private let publishReminder = "id=$(workq publish -q reminders --delay 1h --print-id call Bob)"
  private let listReminders = #"workq peek reminders --all --json | jq -r '"\(.queue) \(.body)"'"#

  /// Returns the commands of the recipe "Postpone one task", which `&&` joins.
  private func postponeCommand() throws -> String {
    let commands = Example.inMarkdown.flatMap(\.steps).map(\.command)
    return try #require(commands.first { $0.hasPrefix("workq peek reminders") })
  }

  @Test(arguments: queueTypes) func `a task is not removed if jq is missing`(type: String) throws {
    let withoutJq = #"(PATH=$PWD/bin; \#(try postponeCommand())) || echo "exit code $?""#
    let script = #"mkdir bin; ln -s "$(command -v workq)" bin; \#(withoutJq); \#(listReminders)"#
    let output = try run([publishReminder, script], type: type)
    #expect(output.first == "exit code 127")
    #expect(output.last?.wholeMatch(of: /reminders\.delay\.3600000ms\S* call Bob/) != nil, "\(output)")
  }

  @Test(arguments: queueTypes)
  func `the saved task survives a second run after the broker has failed its publish`(type: String) throws {
    let recipe = try postponeCommand()
    let failingPublish =
      #"workq() { [ "$1" != publish ] || set -- "$@" --url amqp://127.0.0.1:1; command workq "$@"; }"#
    let failedRuns = ["(\(failingPublish); \(recipe))", recipe].map { "if \($0); then exit 1; fi" }
    let lastCommand = try #require(recipe.split(separator: "\n").last)
    let output = try run([publishReminder] + failedRuns + [String(lastCommand), listReminders], type: type)
    #expect(output.count == 1)
    #expect(output.last?.wholeMatch(of: /reminders\.delay\.18000000ms\S* call Bob/) != nil, "\(output)")
  }

  // MARK: Run tasks that take hours

  /// A statement of the model that stops the worker, and returns when the worker has sent TERM.
  private static let stopWorker = "await_term(lambda: os.kill(os.getppid(), signal.SIGTERM))"

  /// Returns a command that writes a model whose weights are its epochs, and which runs `statement` once, during an epoch of "cats".
  ///
  /// The model appends each epoch that it runs to the file `NAME.epochs`.
  private func writeModel(stoppingInEpoch stopEpoch: Int, by statement: String = stopWorker) -> String {
    """
    cat >model.py <<'END'
    import os, pathlib, signal
    epochs = []
    def await_term(request_stop):
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        request_stop()
        signal.sigwait([signal.SIGTERM])
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
        signal.raise_signal(signal.SIGTERM)
    def train(name, epoch):
        epochs.append(str(epoch))
        with open(name + ".epochs", "a") as file: print(epoch, file=file)
        if (name, epoch) == ("cats", \(stopEpoch)) and not os.path.exists("stopped"):
            os.mkdir("stopped")
            \(statement)
    def dump(): return " ".join(epochs) + "\\n"
    def load(weights): epochs[:] = weights.split()
    END
    """
  }

  /// Returns the training's recipe, and its command that starts the worker.
  private func trainingCommands() throws -> (recipe: String, worker: String) {
    let recipe = try #require(commands(ofRecipeFor: "training").first)
    let worker = try #require(recipe.firstMatch(of: /(?s)workq work .*train\.py/)).output
    return (recipe, String(worker))
  }

  @Test(arguments: queueTypes)
  func `a stopped training continues with its weights, and leaves no checkpoint`(type: String) throws {
    let (recipe, worker) = try trainingCommands()
    let inspection = "cat cats.model dogs.model; find . -name '*.checkpoint'"
    let stopped = recipe.replacing(worker, with: "\(worker) || test $? = 143")
    let commands = [writeModel(stoppingInEpoch: 1), stopped, "test -e cats.*.checkpoint", worker, inspection]
    try expect(run(commands, type: type), equals: ["0 1 2", "0 1 2"])
  }

  @Test(arguments: queueTypes)
  func `a training that is stopped in its last epoch runs each epoch once`(type: String) throws {
    let (recipe, worker) = try trainingCommands()
    let inspection = "cat cats.epochs cats.model"
    let stopped = recipe.replacing(worker, with: "\(worker) || test $? = 143")
    let commands = [writeModel(stoppingInEpoch: 2), stopped, "test -e stopped", worker, inspection]
    try expect(run(commands, type: type), equals: ["0", "1", "2", "0 1 2"])
  }

  @Test(arguments: queueTypes)
  func `a training that is killed repeats no finished epoch`(type: String) throws {
    let model = writeModel(stoppingInEpoch: 2, by: "signal.raise_signal(signal.SIGKILL)")
    let commands = [model, try trainingCommands().recipe, "cat cats.epochs cats.model"]
    try expect(run(commands, type: type), equals: ["0", "1", "2", "2", "0 1 2"])
  }

  @Test(arguments: queueTypes)
  func `only a training that continues names its checkpoint`(type: String) throws {
    let model = writeModel(stoppingInEpoch: 2, by: "signal.raise_signal(signal.SIGKILL)")
    let commands = [model, try trainingCommands().recipe, "grep -h continuing logs/*"]
    let lines = try run(commands, type: type)
    #expect(lines.count == 1)
    #expect(lines.first?.wholeMatch(of: /continuing from cats\..+\.checkpoint/) != nil, "\(lines)")
  }

  @Test(arguments: queueTypes)
  func `a training that is cancelled and published again starts afresh`(type: String) throws {
    let (recipe, worker) = try trainingCommands()
    let sendID = #"await_term(lambda: pathlib.Path("id").write_text(os.environ["WORKQ_MESSAGE_ID"]))"#
    // A worker that has just started does not answer yet. The loop also ends if the test's shell has failed.
    let cancel = #"mkfifo id; { id=$(cat id); until workq cancel training "$id"; do kill -0 $$; done; } &"#
    let commands = [
      writeModel(stoppingInEpoch: 2, by: sendID),
      cancel,
      recipe.replacing(worker, with: "\(worker) || test $? = 1"),
      "wait $!; test ! -e cats.model; : >cats.epochs; workq publish -q training cats",
      worker,
      "cat cats.epochs cats.model",
    ]
    try expect(run(commands, type: type), equals: ["0", "1", "2", "0 1 2"])
  }

  @Test(arguments: queueTypes) func `a training's id may have a slash`(type: String) throws {
    let publishing = "workq publish -q training --message-id exp/7 birds"
    let commands = [writeModel(stoppingInEpoch: 0, by: "pass"), publishing, try trainingCommands().recipe]
    try expect(
      run(commands + ["cat birds.epochs birds.model"], type: type), equals: ["0", "1", "2", "0 1 2"])
  }

  // MARK: Queue the mail that a server receives

  /// Passes a mail to the command of the alias, which is split into words and started without a shell, as Exim does it.
  private func deliver(_ mail: String, to url: String) throws -> Program.Result {
    let lines = Example.markdown.flatMap(\.lines)
    let command = try #require(lines.lazy.compactMap { $0.wholeMatch(of: #/tickets: "\|(.*)"/#) }.first).1
    let directory = try ScratchDirectory()
    let urlFile = "\(directory.path)/url"
    let attributes: [FileAttributeKey: Any] = [.posixPermissions: 0o600]
    try #require(
      FileManager.default.createFile(atPath: urlFile, contents: Data(url.utf8), attributes: attributes))
    let binary = "\(directory.path)/workq"
    try FileManager.default.createSymbolicLink(atPath: binary, withDestinationPath: TestEnvironment.binary)
    let words = command.matches(of: /'([^']*)'|\S+/).map {
      String($0.1 ?? $0.0).replacing("/usr/local/bin/workq", with: binary)
        .replacing("/etc/workq/url", with: urlFile)
    }
    defer { withExtendedLifetime(directory) {} }
    return try Program(words[0], Array(words.dropFirst())).run(input: Array(mail.utf8))
  }

  @Test(arguments: queueTypes) func `a mail is deferred without a broker, and then is the task`(type: String)
    throws
  {
    let mail = "Subject: no paper\n\nThe printer is empty.\n"
    let host = try OwnVirtualHost()
    try host.sh("workq declare tickets --type \(type)")
    try expect(deliver(mail, to: "amqp://127.0.0.1:1").status, equals: 75)
    try expect(deliver(mail, to: host.broker.url).status, equals: 0)
    try expect(host.sh("workq work tickets --drain -- cat").output, equals: mail)
  }
}
