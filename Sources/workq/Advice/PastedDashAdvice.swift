/// Finds options whose `-` or `--` a web page or an editor has turned into a typographic dash, as in `–lines`.
enum PastedDashAdvice {
  /// The en dash and the em dash.
  private static let dashes: [Unicode.Scalar] = ["\u{2013}", "\u{2014}"]

  static func beginsWithDash(_ word: String) -> Bool {
    word.unicodeScalars.first.map(dashes.contains) == true
  }

  /// Returns the slip of all operands that consist of a dash and the whole name of an option, with or without `=VALUE`.
  ///
  /// The slip is fatal only at a terminal, because a script's task can be any text. `subcommand` is nil if the parser has
  /// not found one.
  static func slip(in arguments: [String], of subcommand: Subcommand?, isAtTerminal: Bool) -> Slip? {
    guard arguments.contains(where: beginsWithDash) else { return nil }
    let options: [Option] = subcommand?.options ?? Invocation.optionsBeforeSubcommand
    let indices: [Int] = OptionScanner.wordIndices(in: arguments, options: options)
    var typedNames: [String] = []
    var rightNames: [String] = []
    // After an unknown subcommand, it is also unknown which words are operands.
    for index in subcommand == nil ? indices.prefix(1) : indices[...] where beginsWithDash(arguments[index]) {
      // The value is left out of the message, because it may contain a password.
      let typedName: Substring.UnicodeScalarView = arguments[index].unicodeScalars.prefix { $0 != "=" }
      let name: String = String(typedName.dropFirst())
      let rightName: String = name.utf8.count == 1 ? "-\(name)" : "--\(name)"
      guard options.contains(where: { $0.names.contains(rightName) }) else { continue }
      typedNames.append(String(typedName))
      rightNames.append(rightName)
    }
    guard !typedNames.isEmpty else { return nil }
    let isSingle: Bool = typedNames.count == 1
    let predicate: String = isSingle ? "is not an option: it begins" : "are not options: they begin"
    var advice: String = "write \(rightNames.joined(separator: " "))"
    if subcommand?.takesCommand == false { advice += "; if the dash is meant, put -- before it" }
    return Slip(
      reason: "\(Quoted.names(typedNames)) \(predicate) with a typographic dash", advice: advice,
      isFatal: isAtTerminal)
  }
}
