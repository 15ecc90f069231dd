import Foundation
import TestSupport
import Testing

@testable import workq

/// Tests that `work -I` refuses a placeholder in the code of an interpreter, whichever options come before.
@Suite(.units) struct InlineCodeTests {
  private func parse(_ command: String) throws {
    _ = try CommandLines.settings(["work", "-I", "--"] + command.split(separator: " ").map(String.init))
  }

  @Test(arguments: [
    ("perl -MJSON -e {}", "perl -e"), ("perl -MPOSIX -MList::Util -E {}", "perl -E"),
    ("perl -I lib -e {}", "perl -e"),
    ("perl -e 1; -e {}", "perl -e"), ("perl -i.orig -pe s/a/{}/", "perl -e"), ("perl -eprint({})", "perl -e"),
    ("python3 -O -c {}", "python3 -c"), ("python3 -W ignore -c {}", "python3 -c"),
    ("python3 -X utf8 -uc {}", "python3 -c"), ("python3 -Wonce -c {}", "python3 -c"),
    ("ruby -rjson -e {}", "ruby -e"), ("ruby -r json -ne {}", "ruby -e"), ("node -p {}", "node -p"),
    ("node --eval {}", "node --eval"), ("node -r dotenv --print={}", "node --print"),
    ("node -pe {}", "node -e"),
    ("php -d memory_limit=1G -r {}", "php -r"), ("bash -oc pipefail {}", "bash -c"),
    ("bash -co pipefail {}", "bash -c"), ("bash -O extglob -c {}", "bash -c"),
    ("bash -eou pipefail -c {}", "bash -c"), ("bash -oec pipefail {}", "bash -c"), ("perl -de {}", "perl -e"),
    ("ruby -W0e {}", "ruby -e"), ("flock L --command {}", "flock --command"),
    ("flock -nw 5 --conflict-exit-code 9 L --command {}", "flock --command"),
    ("su - u --command={}", "su --command"),
    ("su u -lc {}", "su -c"), ("su -c{} u", "su -c"), ("su -c x u --comm {}", "su --comm"),
    ("runuser u --session-command {}", "runuser --session-command"), ("nice script log -qec {}", "script -c"),
    ("fish -C {}", "fish -C"), ("fish -c x -c {}", "fish -c"), ("php --run {}", "php --run"),
    ("nodejs -e {}", "nodejs -e"), ("su root -- -lc ./{}", "su -c"),
    ("su app -- -c {}", "su -c"), ("su -- app -c {}", "su -c"), ("su -- - app -c {}", "su -c"),
    ("su -ls /bin/sh -- app -c {}", "su -c"), ("su --group staff -- app -c {}", "su -c"),
    ("su app -- +x -c {}", "su -c"),
    ("su - app -c {}", "su -c"), ("su app -c x -- sh -c {}", "sh -c"),
    ("runuser -u app -- sh -c {}", "sh -c"),
    ("flock L -c {}", "flock -c"), ("flock L sh -c {}", "sh -c"), ("env -i /bin/sh -c {}", "sh -c"),
    ("env -i /opt/node -e {}", "node -e"), ("sudo -E python3 -c {}", "python3 -c"),
    ("sudo -E /opt/venv/bin/python -c {}", "python -c"), ("sudo -u app /opt/node -e {}", "node -e"),
    ("systemd-run --user node -e {}", "node -e"), ("find . -exec /busybox/sh -c {} ;", "sh -c"),
    ("docker run --rm library/node -e {}", "node -e"), ("docker run -u node image node -e {}", "node -e"),
    ("kubectl exec pod -- /opt/node -e {}", "node -e"), ("env -C py -i ./python3 -c {}", "python3 -c"),
    ("ssh host sudo -E /opt/py/python3 -c {}", "python3 -c"), ("env -C /data/tar sh -c {}", "sh -c"),
    ("flock /run/lock/tar python3 -c {}", "python3 -c"), ("flock L script -c {}", "script -c"),
    ("su u -c -- {}", "su -c"), ("docker exec rg python3 -c {}", "python3 -c"),
    ("kubectl exec rg -- python3 -c {}", "python3 -c"), ("ssh tar python3 -c {}", "python3 -c"),
    ("docker exec -it c setsid -w python3 -c {}", "python3 -c"),
    ("env -C /data/tar python3 -c {}", "python3 -c"),
  ])
  func `refuses a placeholder in code`(command: String, option: String) {
    let failure = #expect(throws: Failure.self) { try parse(command) }
    #expect(
      failure?.message.contains("let \(option) run the task as code") == true, "\(failure?.message ?? "")")
  }

  @Test(arguments: [
    "perl -MJSON -e 1 {}", "perl -Mdiagnostics x.pl {}", "perl -Mfeature {}", "perl -e 1 -- {}",
    "python3 -O x.py -c {}", "python3 -W ignore -c 1 -c {}", "python3 -m pytest -c {}", "python3 -Wonce {}",
    "ruby -rset {}", "ruby -rjson -e 1 {}", "node --eval 1 {}", "node x.js -p {}", "node --eval=1 {}",
    "perl -d:Trace {}", "ruby -W:no-deprecated {}", "flock L gzip -kc {}", "flock L tool --command {}",
    "flock {}.lock --command x", "runuser -u u -- gzip -kc {}", "su u --command x sh {}", "./script -c {}",
    "fish -c x {}", "su root -- ./tool -recursive={}", "env TASK={} flock L -c x",
    "su app -- job.sh -cv {}", "su -- - app job.sh -c {}", "runuser -s/bin/sh -l app -- job.sh -cv {}",
    "su app -c x -- wget -c {}", "su app -- -c x wget -c {}", "runuser -u app -- wget -c {}",
    "flock L wget -c {}", "flock locks/{}.lock -c true", "tar -x -f /data/fish -C {}", "tar xf fish -C {}",
    "docker run -w /app/nodejs -e FILE={} image", "docker run --workdir=/app/nodejs -e FILE={} image",
    "docker run -u node -e FILE={} image", "git -C ./python -c user.name={} commit", "rg -t ruby -e {}",
    "sudo -u app tar -x -f /data/fish -C {}", "sudo docker run -w /app/nodejs -e FILE={} image",
    "sudo npm run script -- -c {}", "ssh host python3 script -c {}",
  ])
  func `accepts a placeholder in data`(command: String) {
    #expect(throws: Never.self) { try parse(command) }
  }

  @Test func `a path after an option is an interpreter only if it can be executed`() throws {
    let directory = try ScratchDirectory()
    let node = directory.url.appending(path: "node").path
    let nodejs = directory.url.appending(path: "nodejs").path
    try FileManager.default.createDirectory(atPath: nodejs, withIntermediateDirectories: true)
    try FileManager.default.createSymbolicLink(atPath: node, withDestinationPath: "/bin/true")
    #expect(throws: Failure.self) { try parse("wrapper -E \(node) -e {}") }
    #expect(throws: Never.self) { try parse("wrapper -w \(nodejs) -e FILE={}") }
  }
}
