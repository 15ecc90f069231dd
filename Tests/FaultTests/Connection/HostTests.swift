import Foundation
import TestSupport
import Testing

/// Tests what differs between machines: a host's addresses, the paths of CA certificates, and forbidden system calls.
@Suite(.live, .needsNamespaces)
struct HostTests {
  private let queue = freshQueue("host")

  /// Runs a shell script, which gets the program as `$0` and the queue as `$1`, with /etc/hosts of its own.
  private func run(hosts: String, _ script: String, _ more: String...) throws -> Program.Result {
    let file = try TemporaryFile(hosts)
    var program = shell(
      #"mount --bind "$2" /etc/hosts && shift 2 && exec sh -c "$@""#, queue, file.path, script,
      TestEnvironment.binary, queue)
    program.arguments = ["--mount", program.path] + program.arguments + more
    program.path = "/usr/bin/unshare"
    return try program.run()
  }

  @Test func `publish tries the next address when the first does not answer`() throws {
    // A listening socket whose backlog is full ignores further connection attempts.
    let script = #"""
      exec python3 -c '
      import os, socket, sys
      place = ("::1", int(sys.argv[3]))
      server = socket.socket(socket.AF_INET6)
      server.bind(place)
      server.listen(0)
      clients = [socket.socket(socket.AF_INET6) for _ in range(4)]
      for client in clients:
          client.setblocking(False)
          client.connect_ex(place)
      for s in [server] + clients:
          s.set_inheritable(True)
      url = "amqp://broker.example:%d" % place[1]
      os.execv(sys.argv[1], ["workq", "publish", "-q", sys.argv[2], "-u", url, "--connect-timeout", "1h", "x"])
      ' "$0" "$@"
      """#
    let hosts = "::1 broker.example\n127.0.0.1 broker.example\n"
    let result = try run(hosts: hosts, script, "\(Broker.shared.port)")
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `a host of which no address answers costs one time limit`() throws {
    let script = #"""
      exec python3 -c '
      import os, socket, sys
      while True:
          six, four = socket.socket(socket.AF_INET6), socket.socket()
          six.bind(("::1", 0))
          port = six.getsockname()[1]
          try:
              four.bind(("127.0.0.1", port))
              break
          except OSError: six.close()  # somebody else has it
      for server in (six, four): server.listen()
      if os.fork() == 0:
          url = "amqp://localhost:%d" % port
          os.execv(sys.argv[1], ["workq", "status", sys.argv[2], "-u", url, "--connect-timeout", "1s"])
      os.wait()
      count = 0
      for server in (six, four):
          server.setblocking(False)
          try:
              while True:
                  server.accept()
                  count += 1
          except BlockingIOError: pass
      print(count)
      ' "$0" "$@"
      """#
    let result = try run(hosts: "::1 localhost\n127.0.0.1 localhost\n", script)
    #expect(result.output == "1\n", "\(result.error)")
  }

  @Test func `a connection without heartbeats is probed every minute`() throws {
    let script =
      #"exec strace -f -qq -e trace=setsockopt -o /dev/stdout "$0" publish --heartbeat 0 -q "$1" x"#
    let result = try shell(script, queue).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains("SO_KEEPALIVE, [1]"), "\(result.output)")
    #expect(result.output.contains("TCP_KEEPIDLE, [60]"), "\(result.output)")
  }

  /// A container engine that is older than a system call makes the call fail with EPERM instead of ENOSYS.
  @Test func `publish, the spool and work run where newer system calls are forbidden`() throws {
    let script = #"""
      new=clone3,faccessat2,close_range,openat2,statx,epoll_pwait2,renameat2
      workq() { strace -f -qq -o /dev/null -e trace=$new -e inject=$new:error=EPERM "$program" "$@"; }
      program=$0; spool=$(mktemp -d); port=$2
      workq publish -q "$1" -u amqp://broker.example:$port one &&
        workq publish -q "$1" -u amqp://broker.example:1 --spool="$spool" two &&
        workq publish -q "$1" -u amqp://broker.example:$port --spool="$spool" three &&
        workq work -q "$1" -u amqp://broker.example:$port --quiet --drain -- cat
      status=$?; rm -r "$spool"; exit $status
      """#
    let result = try run(hosts: "127.0.0.1 broker.example\n", script, "\(Broker.shared.port)")
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "onetwothree", "\(result.error)")
  }

  @Test(arguments: [
    "ssl/certs/ca-certificates.crt", "pki/tls/certs/ca-bundle.crt", "ssl/ca-bundle.pem", "ssl/cert.pem",
    "ssl/certs/$(openssl x509 -hash -noout -in \"$3\").0", "",
  ])
  func `publish finds the system's CA certificates in the places of other systems`(place: String) throws {
    let script = #"""
      exec unshare --mount sh -euc '
        mkdir -p /usr/lib/ssl && mount -t tmpfs none /usr/lib/ssl
        cp "$3" /usr/lib/ssl/ca.pem && mount -t tmpfs none /etc
        place="PLACE"; [ -z "$place" ] || { mkdir -p "/etc/${place%/*}" && cp /usr/lib/ssl/ca.pem "/etc/$place"; }
        rm /usr/lib/ssl/ca.pem; unset SSL_CERT_FILE SSL_CERT_DIR
        exec "$0" publish -q "$1" -u "$2" x' "$0" "$@"
      """#.replacing("PLACE", with: place)
    let url = try TLSBroker.url(host: "127.0.0.1")
    let result = try shell(script, queue, url, Certificates.shared.get()("ca.pem")).run()
    #expect(result.status == (place.isEmpty ? 69 : 0), "\(result.error)")
    let reason =
      "no CA certificates found on this system; install the package ca-certificates, or use --cacert"
    #expect(result.error.contains(reason) == place.isEmpty, "\(result.error)")
  }
}
