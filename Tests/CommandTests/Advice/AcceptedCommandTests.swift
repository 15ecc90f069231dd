import TestSupport
import Testing
import WorkQueue

@testable import workq

/// Commands that do what their authors mean, which a worker must neither refuse nor warn about.
///
/// Before you add a refusal or a warning, add the correct commands that resemble its mistake.
@Suite(.units) struct AcceptedCommandTests {
  private static let fromRecipes: [String] = [
    "-I -- convert {} -resize 800x small/{/}",
    "-I -- gzip {}",
    #"--argument -- sh -c 'test "$1" != c.mp3 || exit 65' sh"#,
    #"--argument -- sh -c 'sleep "$1"; echo "slept $1"' sh"#,
    "--argument -- wget -nv -x -N --tries 1 --",
    #"--argument -- bash -o pipefail -c 'pg_dump "$1" | gzip >"$1.part" && mv "$1.part" "$1.gz"' backup"#,
    #"--argument -- sh -c 'pandoc -o "${1%.md}.html" "$1" && echo "${1%.md}.html"' sh"#,
    "--fields -- grep -cF -- '{search for}' {file}",
    "--fields -- mv {old} {new}",
    "--argument -- bash -c",
    "--argument -- python3 -u train.py",
    "--argument -- setpriv --pdeathsig KILL sh insist",
    "-- sh -c '(cat; echo; df -h /) >report'",
    #"--batch 500 -- psql -qc '\copy rows from stdin'"#,
    "--resident -- python3 label.py",
    "-- bash -o pipefail -c 'convert - - | upload'",
    "-- prlimit --data=4000000000 ./resize",
  ]
  private static let withOptionsLikeThoseForCode: [String] = [
    #"-I -- su app -c 'exec "$0" "$@"' -- wget -c {}"#,
    "-I -- runuser -u app -- gzip -c {}",
    "-I -- flock /run/lock/mirror wget -c {}",
    "-I -- flock locks/{}.lock -c true",
    "-I -- docker run -w /app/nodejs -e FILE={} image",
    "-I -- docker exec -u node -e FILE={} web npm run import",
    "-I -- tar -x -f /data/fish -C {}",
    "-I -- git -C /src/python -c user.name={} commit",
    "-I -- rg -t ruby -e {}",
    "-I -- python3 -m pytest -c {}",
    "-I -- ssh -c aes128-ctr {} uptime",
    #"-I -- env TASK={} flock lock -c 'gzip "$TASK"'"#,
    #"-I -- sudo -u app sh -c 'gzip -c "$1" >"$2"' sh {} out/{/}.gz"#,
  ]
  private static let withBracesOfTheirOwn: [String] = [
    "-I -- ./render-tiles {} 'tiles/{z}/{x}/{y}.png'",
    "-I --stdin -- cp {} 'tiles/{z}/{x}/{y}.png'",
    "-- ./render-tiles --out 'tiles/{z}/{x}/{y}.png'",
    "-I -- curl -d 'tiles=https://example.org/{z}/{x}/{y}.png' {}",
    "-I -- find {} -regex '.{3}'",
    "-I -- grep -E '^.{80}' {}",
    "-I -- sed -E 's/a{3}/b/' {}",
    "-I -- gallery-dl -f '{id}.{extension}' {}",
    "-I -- snakemake --config 'out=results/{sample}.bam' input={}",
    "-I -- python3 split.py {} 'page-{0}.pdf'",
    "-I -- gh api 'repos/{owner}/{repo}/issues/{}'",
    "-I -- curl -w '%{http_code}' -o /dev/null {}",
    "-I -- curl -T {} 'ftp://{one,two}.example.org/'",
    "-I -- docker inspect -f '{{.State.Status}}' {}",
    "-I -- kubectl get pod {} -o 'jsonpath={.status.phase}'",
    "-I -- git log '@{1}..' -- {}",
    "-I -- awk '/error/{print}' {}",
    "-- xargs -I{} cp {} done/",
    "-- parallel gzip {}",
    "-- jq '{name, size}'",
    "-- curl -d {} https://example.org/ping",
    "--stdin -- ./invoke --context {}",
    "--fields -- curl --json {} https://example.org/orders/{id}",
    #"--fields -- curl -d '{"row":{}}' https://example.org/orders/{id}"#,
    #"--fields -- curl -d '{"name":"{name}","row":"{}"}' https://example.org"#,
    #"--fields -- curl -d '{"name":"{name}","team":{"id":7}}' https://example.org"#,
    "--fields -- awk '{{print $1}}' {file}",
  ]
  private static let scripts: [String] = [
    "--argument --stdin -- sh -c ./handler",
    "-- sh -c 'cd /srv/app && python3 handler.py'",
    "-I logs -- gzip logs/{}",
    #"-- bash -c 'set -e; if ! read -r x; then :; fi; echo "$x"'"#,
    #"-- bash -ec 'first=$(read -r line; echo "$line"); echo "$first"'"#,
    "-- sh -ec 'if [ -t 0 ]; then read -r answer; fi; sendmail -t'",
    #"-- sh -c 'while read -r x || [ -n "$x" ]; do echo "$x"; done'"#,
    #"-- sh -ec 'task=$(cat); echo "$task"'"#,
    "-- python3 -c 'import json, sys; print(json.load(sys.stdin))'",
    "-- ffmpeg -i pipe:0 out.mp3",
  ]

  @Test(arguments: fromRecipes + withOptionsLikeThoseForCode + withBracesOfTheirOwn + scripts)
  func `a correct command is accepted without a warning`(line: String) throws {
    let words = ShellLexer.tokens(of: Array(line.utf8)).compactMap { token -> String? in
      if case .word(let word) = token { word.text } else { nil }
    }
    let settings = try CommandLines.settings(["work"] + words)
    let advice = CommandAdvice(settings)
    #expect(settings.warnings == [])
    #expect(advice.reasonForLoss == nil)
    #expect(advice.newlineRequirement == nil)
    #expect(advice.unreadStdinReason == nil)
  }
}
