/// Completions for the shells, whose scripts ask the program: it has the tables of options.
enum ShellCompletions {
  /// The hidden subcommand with which the scripts ask.
  static let hiddenSubcommand = "__complete"

  /// The completions of a command line's last word, one per line, optionally followed by a tab and a summary.
  ///
  /// Instead, `:file` and `:directory` ask the shell for names, and `:command N` for the completions of the command
  /// that begins at word N; the program's name is word 0. For `--option=value` only values are offered.
  static func candidates(for arguments: ArraySlice<String>) -> String {
    var options = Invocation.commonOptionGroups.flatMap(\.options)
    var scanner = OptionScanner(arguments: arguments.dropLast(), options: options)
    var (subcommand, isHelp, given, settings) = (Subcommand?.none, false, Set<String>(), Settings())
    scan: while true {
      do throws(UsageError) {
        switch try scanner.next() {
        case .option(let option, let value, _):
          given.insert(option.longName)
          try option.apply(&settings, value)
        case let token where scanner.isPastOptions && subcommand != nil:
          switch subcommand?.operands {
          case .workerCommand, .queuesAndCommand: break
          default: return ""
          }
          return ":command \(arguments.count - scanner.remainingArguments.count - (token == nil ? 0 : 1))"
        case nil: break scan
        case .word(let word) where subcommand != nil || isHelp: settings.operands.append(word)
        case .word("help"): isHelp = true
        case .word(let word):
          guard let found = Subcommand.named(word) else { return "" }
          (subcommand, options) = (found, found.options)
          scanner = OptionScanner(arguments: scanner.remainingArguments, options: options)
        }
      } catch {
        if let option = scanner.optionWithoutValue { return valueCandidates(for: option, settings: settings) }
      }
    }
    let word = arguments.last ?? ""
    if word.hasPrefix("--"), let mark = word.firstIndex(of: "=") {
      return options.first { $0.names.contains(String(word[..<mark])) }.map {
        valueCandidates(for: $0, settings: settings)
      } ?? ""
    }
    if word.hasPrefix("-") {
      let used = options.filter { given.contains($0.longName) }
      return formatCandidates(
        options.filter { option in
          (option.isRepeatable || !given.contains(option.longName))
            && !used.contains { $0.conflicts(with: option) }
        }.flatMap { option in
          option.names.map { ($0, option.summary) }
        })
    }
    if case .queueAndTaskID = subcommand?.operands {
      return formatCandidates(RunningTasks.shellCompletions(settings))
    }
    guard subcommand == nil else { return "" }
    let subcommands = Subcommand.all.map { ($0.name, $0.summary) }
    return formatCandidates(subcommands + (isHelp ? [] : [("help", "Print the help of a subcommand")]))
  }

  private static func formatCandidates(_ offers: [(String, summary: String)]) -> String {
    offers.map { "\($0)\t\(HelpMarkup.plainText($1))" }.joined(separator: "\n")
  }

  private static func valueCandidates(for option: Option, settings: Settings) -> String {
    switch option.shellCompletion {
    case .none: ""
    case .file: ":file"
    case .directory: ":directory"
    case .values(let values): values.joined(separator: "\n")
    case .runningTaskIDs: formatCandidates(RunningTasks.shellCompletions(settings))
    }
  }

  // MARK: The scripts, without a newline at the end

  static let bashScript = #"""
    # Completions of workq for bash: the program itself says what can follow.

    _workq() {
      local current=${COMP_WORDS[COMP_CWORD]} words=() places=() offers=() isJoined='' word index
      # bash takes "=" and ":" for words of their own.
      for ((index = 1; index <= COMP_CWORD; index++)); do
        word=${COMP_WORDS[index]}
        if [ "${#words[@]}" -gt 0 ] && [[ $isJoined || $word == [=:]* ]]; then
          words[-1]+=$word
        else
          words+=("$word") places+=("$index")
        fi
        [[ $word == *[=:] ]] && isJoined=yes || isJoined=''
      done
      [[ $current != [=:]* ]] || current=''
      mapfile -t offers < <("${1/#\~/$HOME}" \#(hiddenSubcommand) "${words[@]}" 2>/dev/null)
      case ${offers[0]} in
        :command*)
          index=${places[${offers[0]#:command } - 1]}
          if declare -F _command_offset >/dev/null; then
            _command_offset "$index"
          else
            compopt -o filenames
            [ "$index" -lt "$COMP_CWORD" ] && word=-f || word=-fc
            mapfile -t COMPREPLY < <(compgen "$word" -- "$current")
          fi ;;
        :file | :directory)
          compopt -o filenames
          mapfile -t COMPREPLY < <(compgen "-${offers[0]:1:1}" -- "$current") ;;
        *) mapfile -t COMPREPLY < <(compgen -W "${offers[*]%%$'\t'*}" -- "$current") ;;
      esac
    }

    complete -F _workq workq
    """#

  static let zshScript = #"""
    #compdef workq
    # Completions of workq for zsh: the program itself says what can follow.

    _workq() {
      local -a offers
      offers=(${(f)"$(${(Q)~words[1]} \#(hiddenSubcommand) "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null)"})
      [[ $offers[1] = :command* ]] || compset -P 1 '--*='
      case $offers[1] in
        :command*)
          shift ${offers[1]#:command } words
          ((CURRENT -= ${offers[1]#:command }))
          if ((CURRENT > 1)); then
            _normal
          else
            _alternative 'commands:command:_command_names -e' 'files:file:_files'
          fi ;;
        :file) _files ;;
        :directory) _files -/ ;;
        *)
          offers=("${(@)offers/$'\t'/:}")
          _describe -t offers offer offers ;;
      esac
    }

    _workq "$@"
    """#

  static let fishScript = #"""
    # Completions of workq for fish: the program itself says what can follow.

    function __workq_offers
        set -l words (commandline -opc)
        set -l current (commandline -ct)
        set -l program (string replace -r -- '^~' ~ $words[1])
        set -l offers ($program \#(hiddenSubcommand) $words[2..] "$current" 2>/dev/null)
        set -l option (string match -r -- '^--[^=]+=' "$current")
        set -l value (string replace -- "$option" '' "$current")
        switch "$offers[1]"
            case ':command *'
                set -l place (string replace ':command ' '' -- $offers[1])
                complete --do-complete "$(string escape -- $words[(math $place + 1)..] | string join ' ') $current"
            case :file
                printf '%s\n' "$option"(complete --do-complete "__fish_command_without_completions $value")
            case :directory
                printf '%s\n' "$option"(__fish_complete_directories "$value")
            case '*'
                printf '%s\n' "$option"$offers
        end
    end

    complete -c workq -f -a '(__workq_offers)'
    """#
}
