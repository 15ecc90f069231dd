import CGetopt
import Glibc
import TestSupport
import Testing

@testable import workq

/// Compares the parser with glibc's getopt_long(3), on the same option tables and random command lines.
@Suite(.units) struct GetoptFuzzTests {
  /// The result of a parser, up to the first error.
  struct Found: Equatable {
    var options: [String] = []
    var operands: [String] = []
    var isRefused = false
  }

  /// Returns an option and its value as one string.
  private static func text(_ long: String, _ value: String?) -> String {
    value.map { "\(long)=\($0)" } ?? long
  }

  private static func parseWithScanner(_ arguments: [String], options: [Option]) -> Found {
    var found = Found()
    var scanner = OptionScanner(arguments: arguments[...], options: options)
    do throws(UsageError) {
      while let token = try scanner.next() {
        switch token {
        case .option(let option, let value, _): found.options.append(text(option.longName, value))
        case .word(let word): found.operands.append(word)
        }
      }
    } catch {
      found.isRefused = true
    }
    return found
  }

  /// The option table in the form of getopt_long.
  private struct Table {
    struct LongName {
      let name: String
      let optionIndex: Int
    }

    let longs: [LongName]
    let shorts: String

    init(_ options: [Option]) {
      longs = options.enumerated().flatMap { index, option in
        ([option.longName] + option.aliases).map { LongName(name: $0, optionIndex: index) }
      }
      shorts = options.reduce(into: ":") { text, option in
        guard let short = option.shortName else { return }
        text += "\(short)"
        if case .required = option.argument { text += ":" }
      }
    }
  }

  private static func parseWithGetopt(_ arguments: [String], options: [Option], table: Table) -> Found {
    var found = Found()
    var argv = (["workq"] + arguments).map { strdup($0) } + [nil]
    let names = table.longs.map { strdup($0.name) }
    defer { for pointer in argv + names { free(pointer) } }
    var longs = zip(table.longs, names).map { entry, name in
      let hasArgument: Int32 =
        switch options[entry.optionIndex].argument {
        case .none: no_argument
        case .required: required_argument
        case .optional, .optionalInNextWord: optional_argument
        }
      return CGetopt.option(name: name, has_arg: hasArgument, flag: nil, val: 0)
    }
    longs.append(CGetopt.option())
    getopt_restart()
    while true {
      var longIndex: Int32 = -1
      let letter = getopt_long(Int32(arguments.count + 1), &argv, table.shorts, longs, &longIndex)
      if letter == -1 { break }
      // getopt_long returns "?" for an unknown option or an unexpected value, and ":" for a missing value.
      guard letter != Int32(UInt8(ascii: "?")), letter != Int32(UInt8(ascii: ":")) else {
        found.isRefused = true
        return found
      }
      let value = getopt_value().map { String(cString: $0) }
      let index =
        if letter == 0 {
          table.longs[Int(longIndex)].optionIndex
        } else {
          options.firstIndex { $0.shortName?.value == UInt32(letter) } ?? 0
        }
      found.options.append(text(options[index].longName, value))
    }
    found.operands = argv[Int(getopt_index())..<arguments.count + 1].compactMap {
      $0.map { String(cString: $0) }
    }
    return found
  }

  /// Returns a random argument, which is an option in any form, a value, or text that resembles an option.
  private static func randomArgument(for options: [Option], using random: inout SeededRandom) -> String {
    let values = ["a", "", "-", "--", "-x", "5", "a=b", "=", "é", "-q", "--json", "x y"]
    let value = values.randomElement(using: &random) ?? ""
    let option = options.randomElement(using: &random) ?? options[0]
    let long = ([option.longName] + option.aliases).randomElement(using: &random) ?? option.longName
    let letters = options.compactMap(\.shortName).shuffled(using: &random).prefix(
      Int.random(in: 1...3, using: &random))
    switch Int.random(in: 0..<8, using: &random) {
    case 0, 1: return "--\(long)"
    case 2: return "--\(long)=\(value)"
    case 3: return "-" + letters.map { "\($0)" }.joined()
    case 4: return "-" + letters.map { "\($0)" }.joined() + value
    case 5: return "--\(long)x"
    default: return value
    }
  }

  /// Returns whether the parsers are meant to differ on a command line.
  ///
  /// Unlike workq, getopt_long accepts abbreviations, and reads `-q=a` as the value `=a`.
  private static func differsOnPurpose(_ arguments: [String], options: [Option]) -> Bool {
    let longs = options.flatMap { [$0.longName] + $0.aliases }
    return arguments.contains { argument in
      guard argument.hasPrefix("--"), argument.count > 2 else {
        return argument.hasPrefix("-") && argument.contains("=")
      }
      let name = argument.dropFirst(2).prefix { $0 != "=" }
      return !longs.contains(String(name)) && longs.contains { $0.hasPrefix(name) }
    }
  }

  @Test func `the parser agrees with getopt_long on random command lines`() throws {
    var random = SeededRandom(seed: 31)
    let tables = Subcommand.all.map { subcommand in
      // getopt_long cannot express an option whose optional value may be the next argument.
      let options = subcommand.options.filter { option in
        if case .optionalInNextWord = option.argument { false } else { true }
      }
      return (options: options, table: Table(options))
    }
    var compared = 0
    var refused = 0
    var withOperands = 0
    for _ in Fuzz.cases(1000) {
      let (options, table) = tables[Int.random(in: tables.indices, using: &random)]
      var arguments: [String] = []
      repeat {
        let count = Int.random(in: 0...7, using: &random)
        arguments = (0..<count).map { _ in Self.randomArgument(for: options, using: &random) }
      } while Self.differsOnPurpose(arguments, options: options)
      var ours = Self.parseWithScanner(arguments, options: options)
      var theirs = Self.parseWithGetopt(arguments, options: options, table: table)
      if ours.isRefused {
        ours.operands = []
        theirs.operands = []
      }
      compared += 1
      refused += ours.isRefused ? 1 : 0
      withOperands += ours.operands.isEmpty ? 0 : 1
      if ours != theirs { Issue.record("\(arguments): \(ours), getopt_long: \(theirs)") }
    }
    #expect(compared >= 1000)
    #expect(refused > 100)
    #expect(withOperands > 100)
  }
}
