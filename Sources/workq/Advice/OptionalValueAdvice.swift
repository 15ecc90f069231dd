internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Explains how the word after an option with an optional value was read, where it has two plausible meanings.
///
/// `--wait` takes the next word as its value if it can, although the word may be the task. `--spool` and
/// `--resident` never take the next word, although it may be meant as their value.
enum OptionalValueAdvice {
  /// Returns a warning if the bare number after `--wait` may be the task, or the task's first word.
  ///
  /// `hasInput` says whether stdin is a pipe or a file, from which the task would be read.
  ///
  /// - Throws: A usage failure if there is no task besides the number.
  static func warningAboutWait(_ settings: Settings, hasInput: Bool) throws(Failure) -> String? {
    guard let detached = settings.layout.detachedValues["wait"], detached.text.last?.isLetter == false,
      !settings.publish.input.isSpecified
    else { return nil }
    let number = detached.text
    let meaning = "\(number) after --wait is a time limit in seconds"
    let remedy = "to publish it, write --wait -- \(number); for a limit, write --wait=\(number)"
    guard settings.operands.isEmpty else {
      return detached.isFollowedByWord ? "\(meaning), not part of the task (\(remedy))" : nil
    }
    guard hasInput else { throw Failure(.usage, message: "no task given: \(meaning) (\(remedy))") }
    return "\(meaning), and the task is read from stdin (\(remedy))"
  }

  /// Adds a message to the settings if the word after `--spool` looks like the spool's directory.
  static func reportWordAfterSpool(_ settings: inout Settings) {
    guard let word = settings.layout.wordsAfterOmittedValues["spool"], settings.publish.spool.directory == nil
    else { return }
    let isNamedLikeSpool = word.contains("/") && word.contains("spool")
    var isDirectory: Bool { Files.fileType(at: FilePath(bytes: word.octets)) == S_IFDIR }
    guard isNamedLikeSpool || isDirectory else { return }
    let shellWord = Quoted.escaped(Quoted.shellWord(word))
    let message =
      "\(shellWord) after --spool is part of the task (to name the spool's directory, write "
      + "--spool=\(shellWord); otherwise, put -- before the task)"
    // A script may well publish the name of one directory as its task.
    if settings.operands.count > 1 {
      settings.warnings.append(message)
    } else if isCertainlySpool(word) {
      settings.unsuppressedWarnings.append(message)
    } else {
      settings.terminalNotes.append(message)
    }
  }

  /// Returns a warning if the word after `--resident` is the name of a format.
  static func warningAboutResident(_ settings: Settings) -> String? {
    guard let word = settings.layout.wordsAfterOmittedValues["resident"], TaskFormat(rawValue: word) != nil
    else { return nil }
    return "'\(word)' after --resident is the name of the queue (for the format, write --resident=\(word); "
      + "for the queue, write -q \(word))"
  }

  private static func isCertainlySpool(_ word: String) -> Bool {
    Set(word.split(separator: "/").suffix(2)) == ["spool", "workq"]
      || Spool.segmentCount(in: FilePath(bytes: word.octets)) != nil
  }
}
