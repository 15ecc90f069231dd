import WorkQueue

@testable import workq

/// The OPTIONS section of a man page in mdoc(7), generated from the option tables.
struct OptionSection {
  static let start = #".\" options"#
  static let end = #".\" end of options"#

  let lines: [String]

  /// Creates the section for a subcommand's own options, and for the options of `other` if it shares the page.
  ///
  /// The common options are left out, because workq(1) describes them.
  init(_ subcommand: Subcommand, and other: Subcommand? = nil) {
    var groups = subcommand.optionGroups()
    var names = Set(subcommand.options.map(\.longName))
    for group in other?.optionGroups() ?? [] where !names.isSuperset(of: group.options.map(\.longName)) {
      let own = group.options.filter { !names.contains($0.longName) }
      groups.append(OptionGroup(title: group.title, introduction: group.introduction, options: own))
      names.formUnion(group.options.map(\.longName))
    }
    let lines = groups.flatMap { group in
      if let page = Self.page(describing: group, of: subcommand) {
        return [".Ss \(group.title)"] + Self.reference(to: page, group.options)
      }
      return subcommand.name == "peek" ? Self.group(group) : Self.groupReferringToFilters(group)
    }
    // A reference to a section of the same page does not name the page.
    let text = lines.joined(separator: "\n").replacing("\nin\n.Xr workq-\(subcommand.name) 1", with: "")
    self.lines =
      text.split(separator: "\n").map(String.init) + [
        ".Ss Connection and output options", "See", ".Xr workq 1 .",
      ]
  }

  /// The options that all subcommands have, and the program's own.
  init() {
    lines = (Invocation.commonOptionGroups + [.program]).flatMap(Self.group)
  }

  /// Creates a section with only this group, without the group's title.
  init(_ group: OptionGroup) {
    lines = Self.list(group.options)
  }

  /// Inserts the section between the marks of a page, if it has them.
  func inserted(into page: [String]) -> [String]? {
    guard let start = page.firstIndex(of: Self.start), let end = page.firstIndex(of: Self.end), start < end
    else { return nil }
    return page[...start] + lines + page[end...]
  }

  /// Returns the page that describes a group for several subcommands, or nil if each page describes the group itself.
  private static func page(describing group: OptionGroup, of subcommand: Subcommand) -> String? {
    if group.title == QueueFamilySettings.optionGroupTitle { return "workq-queues 7" }
    let isShared =
      subcommand.name != "publish" && Publish.subcommand.optionGroups().contains { $0.title == group.title }
    return isShared ? "workq-publish 1" : nil
  }

  /// Returns a group in which a reference to workq-peek(1) stands for the filters, if the group has them all.
  private static func groupReferringToFilters(_ group: OptionGroup) -> [String] {
    let filters = Set(TaskFilter.options.map(\.longName))
    guard filters.isSubset(of: group.options.map(\.longName)) else { return Self.group(group) }
    let others = group.options.filter { !filters.contains($0.longName) }
    return [".Ss \(group.title)"] + reference(to: "workq-peek 1", TaskFilter.options)
      + (others.isEmpty ? [] : list(others))
  }

  private static func reference(to page: String, _ options: [Option]) -> [String] {
    let names = options.flatMap {
      [$0.shortName.map { "\($0)" }, "-\($0.longName)"].compactMap(\.self)
    }
    let verb = names.count == 1 ? "is described in" : "are described in"
    return [".Fl \(names.joined(separator: " , "))", verb, ".Xr \(page) ."]
  }

  private static func group(_ group: OptionGroup) -> [String] {
    var lines = [".Ss \(group.title)"]
    if !group.introduction.isEmpty { lines += Mdoc.lines(group.introduction) }
    return lines + list(group.options)
  }

  private static func list(_ options: [Option]) -> [String] {
    [".Bl -tag -width Ds"] + options.flatMap { [".It \(heading($0))"] + Mdoc.lines(sentences($0)) } + [".El"]
  }

  private static func sentences(_ option: Option) -> String {
    let value = option.defaultValue.isEmpty ? "" : " (default: \(option.defaultValue))"
    var text = "\(option.summary)\(value)."
    if let last = option.environmentVariables.last {
      let others = option.environmentVariables.dropLast().joined(separator: ", ")
      text += others.isEmpty ? " Without the option, \(last) is used." : ""
      if !others.isEmpty { text += " Without the option, \(others) or \(last) is used, in this order." }
    }
    // The help refers to the manual, which does not refer to itself.
    let details = option.details.replacing(" in the manual.", with: ".")
    return details.isEmpty ? text : "\(text) \(details)"
  }

  private static func heading(_ option: Option) -> String {
    let names = "Fl " + option.names.map { String($0.dropFirst()) }.joined(separator: " , ")
    let value = value(option.valueName)
    return switch option.argument {
    case .none: names
    case .required: "\(names) \(value)"
    case .optional, .optionalInNextWord: "\(names) Ns Op Ns = Ns \(value)"
    }
  }

  /// The value "n", or "status=action" with the separator outside of the names.
  private static func value(_ name: String) -> String {
    for (mark, macro) in [("=", "Ns ="), (":", ":")] {
      let parts = name.split(separator: mark)
      if parts.count == 2 { return "Ar \(parts[0]) \(macro) Ns Ar \(parts[1])" }
    }
    return "Ar \(name)"
  }
}
