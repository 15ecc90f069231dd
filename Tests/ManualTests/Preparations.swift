/// The shell commands that run before an example in Markdown, by the name in its mark.
///
/// The commands are not in the marks themselves, because people read the installed docs as plain text.
enum Preparations {
  static let byName: [String: String] = [
    "downloads": #"""
    for year in 2025 2026; do mkdir -p www/http:/example.org/$year; echo $year >www/http:/example.org/$year/report.pdf; done; printf 'http://example.org/%s/report.pdf\n' 2025 2026 2027 >urls; mkfifo port; (cd www; exec python3 -c 'import http.server as h; s = h.HTTPServer(("127.0.0.1", 0), h.SimpleHTTPRequestHandler); s.timeout = 60; print(s.server_port, flush=True); [s.handle_request() for _ in range(5)]') >port & read -r port <port; export http_proxy=http://127.0.0.1:$port
    """#,
    "backups": #"""
    mkdir bin; printf '#!/bin/sh\ntest "$1" != blog && echo "$1 of today"\n' >bin/pg_dump; chmod +x bin/pg_dump; PATH=$PWD/bin:$PATH; echo 'blog of yesterday' | gzip >blog.gz
    """#,
    "pages": #"""
    mkdir bin; printf '#!/bin/sh\ntest -s "$3" && cp "$3" "$2"\n' >bin/pandoc; chmod +x bin/pandoc; PATH=$PWD/bin:$PATH; echo >news.md; touch broken.md
    """#,
    "searches": #"""
    printf 'file;search for\nmon.log;disk full\ntue.log;timeout\n' >searches.csv; printf 'disk full\ndisk full\n' >mon.log
    """#,
    "project": #"""
    mkdir 'my project'; cd 'my project'; echo 'echo "$MODE build in ${PWD##*/}"' >build
    """#,
    "training": #"""
    printf 'def train(name, epoch): pass\ndef dump(): return "weights"\n' >model.py
    """#,
    "secret": #"""
    token=secret; printf '#!/bin/sh\ntest "$(cat) $WORKQ_HEADER_TOKEN" = "order 17 secret"\n' >pay; chmod +x pay
    """#,
    "addresses": #"""
    (workq publish -q addresses bob@exmaple.org; workq work addresses --drain --quiet -- sh -c 'exit 65' || true) 2>/dev/null
    """#,
    "wrong-queue": #"""
    workq declare news; workq publish -q nwes 'issue 1'
    """#,
    "parked": #"""
    workq publish -q imports new; workq work imports --drain --quiet -- sh -c 'exit 65' 2>/dev/null || true; workq publish -q imports.failed -H x-workq-last-failure:=1000000000 old
    """#,
    "old-queue": #"""
    workq publish -q old a; workq work old --count 1 -- false; workq publish -q old.failed b; workq publish -q old --delay 1h c
    """#,
    "archive": #"""
    OLD_URL=$AMQP_URL NEW_URL=$AMQP_URL; workq declare archive; seq 2 | workq publish --lines -q archive --priority 2; workq publish -q archive --delay 1h 3
    """#,
    "management-api": #"""
    echo '[{"payload":"a","payload_encoding":"string","properties":[]}]' >messages.json
    """#,
    "reminder": #"""
    id=$(workq publish -q reminders --delay 1h --print-id call Bob)
    """#,
    "api": #"""
    mkdir running; printf '#!/bin/sh\nmkdir running/$1; ls running | wc -l >>counts; sleep 0.5; rmdir running/$1\n' >fetch; chmod +x fetch; trap 'test "$(grep -cx "[123]" counts)" = 12 || exit 1' EXIT
    """#,
    "sites": #"""
    printf '#!/bin/sh\n' >fetch; chmod +x fetch
    """#,
    "ledger": #"""
    printf '#!/bin/sh\ntest "$1" != "ann open" || test -e failed || { touch failed; exit 75; }\necho "$1" >>books\n' >book; chmod +x book
    """#,
    "urgent": #"""
    printf 'old\n' | workq publish --lines -q bulk; workq publish -q urgent new
    """#,
    "at": #"""
    at() { sh; }
    """#,
    "scans": #"""
    mkdir scans; touch scans/a.pdf
    """#,
    "videos": #"""
    (workq work videos --quiet --count 1 -- true) & until workq status videos --min-consumers 1 2>/dev/null; do sleep 0.1; done; wait() { workq publish -q videos last; command wait; }
    """#,
    "rows": #"""
    mkdir bin; printf '#!/bin/sh\ncat >batch; ! grep -q "[^0-9]" batch && cat batch >>table\n' >bin/psql; chmod +x bin/psql; PATH=$PWD/bin:$PATH; trap 'test "$(sort -u table | wc -l) $(wc -l <table)" = "1200 1200" || exit 1' EXIT
    """#,
    "model": #"""
    wait() { kill $worker; command wait; }
    """#,
    "invoices": #"""
    workq publish -q invoices a
    """#,
    "nagios": #"""
    workq declare mail
    """#,
    "one-liners": #"""
    mkdir logs; workq declare mail
    """#,
    "letters": #"""
    printf '#!/bin/sh\ngrep -q good\n' >send; chmod +x send; workq publish -q letters bad; workq publish -q letters good
    """#,
  ]
}
