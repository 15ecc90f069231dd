import TestSupport
import Testing

@testable import WorkQueue

/// `ProgramErrorTests` runs the programs themselves.
@Suite(.units) struct ClosingRemarkTests {
  private static let tarRemark = "tar: Exiting with failure status due to previous errors"
  private static let fatalTarRemark = "tar: Error is not recoverable: exiting now"
  private static let rsyncRemark =
    "rsync error: some files/attrs were not transferred (see previous errors) (code 23) at main.c(1394) [sender=3.5.0]"

  /// Expects that the line that begins with the mark "→" is chosen from the output without that mark.
  private func expectMarkedLine(in sample: String) throws {
    let marked = try #require(sample.split(separator: "\n").first { $0.hasPrefix("→") })
    let stderr = sample.replacing("→", with: "") + "\n"
    let expected = String(marked.dropFirst().drop(while: \.isWhitespace))
    #expect(ErrorLine.find(in: ArraySlice(stderr.utf8)) == expected)
  }

  /// The samples are from tar 1.34, rsync 3.5, coreutils 9.1, git 2.39, psql 15, PHP 8.2 and Perl 5.36.
  @Test(arguments: [
    "→tar: missing: Cannot stat: No such file or directory\n\(tarRemark)",
    "tar: a: Cannot stat: No such file or directory\n→tar: b: Cannot open: Permission denied\n\(tarRemark)",
    "→tar: y: Not found in archive\n\(tarRemark)",
    "→tar: Unexpected EOF in archive\n\(fatalTarRemark)",
    "\n→gzip: stdin: not in gzip format\ntar: Child returned status 1\n\(fatalTarRemark)",
    """
    →tar (child): missing.tgz: Cannot open: No such file or directory
    tar (child): Error is not recoverable: exiting now
    tar: Child returned status 2
    \(fatalTarRemark)
    """,
    """
    →tar (child): /nodir/a.tgz: Cannot open: No such file or directory
    tar (child): Error is not recoverable: exiting now
    tar: /nodir/a.tgz: Cannot write: Broken pipe
    tar: Child returned status 2
    \(fatalTarRemark)
    """,
    "→tar: a.tgz: Cannot write: Broken pipe\ntar: Child returned status 1\n\(fatalTarRemark)",
    "→gzip: stdout: No space left on device\ntar: -: Cannot write: Broken pipe\n\(fatalTarRemark)",
    "\n→gzip: stdout: No space left on device\ntar: Child returned status 1\n\(fatalTarRemark)",
    "→rsync: [sender] link_stat \"/srv/missing\" failed: No such file or directory (2)\n\(rsyncRemark)",
    "→cp: unrecognized option '--x'\nTry 'cp --help' for more information.",
    "→/bin/cp: missing file operand\nTry '/bin/cp --help' for more information.",
    """
    →error: Your local changes to the following files would be overwritten by checkout:
    \tf
    Please commit your changes or stash them before you switch branches.
    Aborting
    """,
    """
    →error: The following untracked working tree files would be overwritten by checkout:
    \tf
    Please move or remove them before you switch branches.
    Aborting
    """,
    """
    fatal: 'nowhere' does not appear to be a git repository
    →fatal: Could not read from remote repository.

    Please make sure you have the correct access rights
    and the repository exists.
    """,
    "→psql:job.sql:1: ERROR:  syntax error at or near \"selct\"\nLINE 1: selct 1\n        ^",
    """
    →psql:job.sql:1: ERROR:  function lenght(integer) does not exist
    LINE 1: select lenght(1)
                   ^
    HINT:  No function matches the given name and argument types. You might need to add explicit type casts.
    """,
    """
    →psql:job.sql:1: ERROR:  invalid input syntax for type integer: "x"
    CONTEXT:  COPY t, line 1, column a: "x"
    """,
    """
    →PHP Fatal error:  Uncaught Exception: no width in Command line code:1
    Stack trace:
    #0 {main}
      thrown in Command line code on line 1
    """,
    """
    →Can't locate No/Such.pm in @INC (you may need to install the No::Such module) (@INC contains: /etc/perl) at -e line 1.
    BEGIN failed--compilation aborted at -e line 1.
    """,
  ])
  func `the error above a program's closing remark is chosen`(sample: String) throws {
    try expectMarkedLine(in: sample)
  }

  @Test(arguments: [
    // `tar -v` lists files between its error and its remark.
    "→tar: a: Cannot stat: No such file or directory\nu/b\n\(tarRemark)",
    "→tar: a: Cannot stat: No such file or directory\ntariffs: Cannot be changed.txt\n\(tarRemark)",
    "tar: a: Cannot stat: No such file or directory\n→tar: -: Cannot write: Broken pipe\n\(fatalTarRemark)",
    "unpacking job 7\n→\(fatalTarRemark)",
    "→\(tarRemark)",
    "tar: a: Warning: Cannot stat: No such file or directory\ncompressor: out of memory\n→\(fatalTarRemark)",
    "gzip: a.gz already exists; not overwritten\ntar: This does not look like a tar archive\n→\(tarRemark)",
    "tar: y: Not found in archive\n\(tarRemark)\ntar: This does not look like a tar archive\n→\(tarRemark)",
    "rsync: [sender] link_stat failed\n\(rsyncRemark)\nsymlink has no referent: \"a\"\n→\(rsyncRemark)",
    "rsync: [sender] link_stat failed\n→rsync error: received SIGINT, SIGTERM, or SIGHUP (code 20)",
    "mv: cannot stat 'a'\n→Try 'cp --help' for more information.",
    "cpio: premature end of archive\n→Try 'cp --help' for more information.",
    "grep: a: Is a directory\nUsage: grep [OPTION]... PATTERNS [FILE]...\n→Try 'grep --help' for more information.",
    "fatal: No names found, cannot describe anything.\nNot enough free space\n→Aborting",
    "error: no cache, continuing\nPlease free some space.\n→Aborting",
    "error: no cache, continuing\n→the disk is full",
    "ERROR:  relation \"old\" does not exist\nwidth = = 3\n→        ^",
    "ERROR: no cache, continuing\n→HINT:  add an index",
    "ERROR:  table \"old\" does not exist\nWARNING:  slow\n→HINT:  add an index",
    "ERROR:  table \"old\" does not exist\nWARNING:  nonstandard use of escape\nLINE 1: select\n→        ^",
    "PHP Warning:  Undefined variable $a\n→  thrown in job.php on line 1",
    "no width at job.pl line 1.\n→BEGIN failed--compilation aborted at job.pl line 1.",
  ])
  func `neither another program's line nor a survived error is chosen`(sample: String) throws {
    try expectMarkedLine(in: sample)
  }

  @Test func `the error must be among the 20 lines above the remark`() throws {
    let error = "tar: a: Cannot stat: No such file or directory\n"
    let files = String(repeating: "u/b\n", count: 19)
    try expectMarkedLine(in: "→\(error)\(files)\(Self.tarRemark)")
    try expectMarkedLine(in: "\(error)\(files)u/c\n→\(Self.tarRemark)")
  }
}
