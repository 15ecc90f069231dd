internal import Glibc
internal import SystemSupport

/// Finds out whether a task that was typed as words differs from what the user meant to publish.
enum TaskWordAdvice {
  /// The length below which a value is taken for what it seems to be, such as the `msgpack` of `-Cmsgpack`.
  private static let minIDLength: Int = 8

  /// Adds a message to the settings if workq has taken options out of the task's words.
  ///
  /// With `--quote`, the words are a command line, so any option after the first word may belong to it, and
  /// the message is a warning. Otherwise, only an option between two words is named, and only at a terminal,
  /// because scripts put options after the task, too.
  static func reportOptionsInTask(_ settings: inout Settings) {
    let layout = settings.layout
    guard settings.publish.input.quotesWords else {
      if let note = message(about: layout.optionsBetweenWords) { settings.terminalNotes.append(note) }
      return
    }
    let options = layout.optionsAfterFirstWord.filter { $0 != "--quote" }
    guard let warning = message(about: options) else { return }
    // A `--quiet` that was meant for the task must not hide the warning about itself.
    if options.contains("--quiet"), !layout.optionsBeforeFirstWord.contains("--quiet") {
      settings.unsuppressedWarnings.append(warning)
    } else {
      settings.warnings.append(warning)
    }
  }

  /// Adds a message to the settings for each id that was read as an option, so that its task is not published.
  static func reportIDsReadAsOptions(_ settings: inout Settings) {
    for id in settings.layout.idsReadAsOptions {
      guard let message = message(about: [id.argument]) else { continue }
      // A real queue can have such a name, too. A script gets a note for a terminal if the command creates its queue.
      if id.option == "queue" {
        settings.terminalNotes.append(message)
      } else {
        settings.unsuppressedWarnings.append(message)
      }
    }
  }

  /// Adds a warning to the settings for each unit of a duration that has become a word of the task.
  static func reportSplitDurations(_ settings: inout Settings) {
    for split in settings.layout.splitDurations {
      let typed: String = "--\(split.option) \(split.number)"
      settings.warnings.append(
        "\(typed) means \(split.number) s, and '\(split.word)' is part of the task "
          + "(for a unit, write \(typed)\(split.unit); otherwise, put -- before the task)")
    }
  }

  /// Returns the suffix of a duration for the name of a unit, such as "h" for "hours".
  static func unit(named word: String) -> String? {
    switch word.lowercased() {
    case "ms", "millisecond", "milliseconds": "ms"
    case "s", "sec", "secs", "second", "seconds": "s"
    case "m", "min", "mins", "minute", "minutes": "m"
    case "h", "hr", "hrs", "hour", "hours": "h"
    case "d", "day", "days": "d"
    default: nil
    }
  }

  /// Returns whether an option's attached value is probably the rest of a random id that begins with a dash.
  ///
  /// One in 64 ids in Base64 for URLs begins so, such as the video id `-DskcreVRcY`. Only the options that accept any
  /// text need this check, because the others refuse such a value.
  static func looksLikeID(_ value: String, asValueOf option: Option) -> Bool {
    guard value.utf8.count >= minIDLength,
      value.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) })
    else { return false }
    let hasLowercase = value.contains(where: \.isLowercase)
    return switch option.longName {
    // A MIME type has a slash, and a short form of it is in lowercase.
    case "content-type": value.contains(where: \.isUppercase)
    // A delimiter can be a word such as `ENDOFTASK`, or a row of dashes.
    case "delimiter": hasLowercase
    // A queue's name can be in camel case, where a capital letter begins a word.
    case "queue": hasLowercase && zip(value, value.dropFirst()).contains { $0.isUppercase && !$1.isLowercase }
    default: false
    }
  }

  /// Returns a note for a terminal if joining the words with spaces into one task may not be what the user meant.
  static func note(onUnquoted words: [String]) -> String? {
    guard words.count > 1 else { return nil }
    if areFiles(words) {
      return "publishing \(words.count) file names as one task "
        + "(for one task per file: printf '%s\\n' … | workq publish --lines)"
    }
    guard let word = words.first(where: { $0.isEmpty || $0.contains(where: \.isWhitespace) }) else {
      return nil
    }
    let effect = word.isEmpty ? "drop the empty word" : "split \(Quoted.escaped(Quoted.shellWord(word)))"
    return "'work --shell' would \(effect) in this task (to keep each word as it is, add --quote)"
  }

  /// Returns whether each word is the name of an existing file.
  static func areFiles(_ words: [String]) -> Bool {
    words.allSatisfy { unsafe access(FilePath(bytes: $0.octets).cString, F_OK) == 0 }
  }

  private static func message(about options: [String]) -> String? {
    guard !options.isEmpty else { return nil }
    let subject = options.joined(separator: " and ") + (options.count == 1 ? " is an option" : " are options")
    return "\(subject) of workq, not of the task (put workq's options first, and put -- before the task)"
  }
}
