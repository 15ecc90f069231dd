internal import SystemSupport
internal import WorkQueue

/// The completion scripts for bash, zsh and fish, and the candidates that they show.
///
/// The scripts run the program to get the candidates, because only the program has the tables of options.
enum ShellCompletions {
  /// What the program prints for a completion script.
  private enum Response {
    /// Words to offer, each with an optional summary.
    case candidates([Candidate])
    /// The shell completes the name of a file.
    case files
    /// The shell completes the name of a directory.
    case directories
    /// The shell completes the command that begins at this word, where the program's name is word 0.
    case command(firstWordIndex: Int)

    /// The form that the scripts read.
    var text: String {
      switch self {
      case .candidates(let candidates): candidates.map(\.line).joined(separator: "\n")
      case .files: ":file"
      case .directories: ":directory"
      case .command(let firstWordIndex): ":command \(firstWordIndex)"
      }
    }
  }

  private struct Candidate {
    let word: String
    var summary: String?

    var line: String { summary.map { "\(word)\t\(HelpMarkup.plainText($0).sanitized)" } ?? word }

    /// Returns the candidate for a word from the broker, which anybody may have chosen, or nil if it is not safe to offer.
    ///
    /// A leading colon makes a directive for the scripts, and a leading dash an option. A control character could add a line
    /// or a field. The check is here, because the installed scripts may be older than the program.
    static func untrusted(_ word: String, summary: String? = nil) -> Candidate? {
      guard let firstByte = word.utf8.first, !":-".utf8.contains(firstByte), word.sanitized == word else {
        return nil
      }
      return Candidate(word: word, summary: summary)
    }
  }

  /// What the arguments before the incomplete word have specified.
  private struct Context {
    /// The options that are accepted at this point.
    var options: [Option] = Invocation.commonOptionGroups.flatMap(\.options)
    var subcommand: Subcommand?
    /// Whether the word `help` stands in place of the subcommand.
    var isHelp: Bool = false
    var givenOptionNames: Set<String> = []
    var settings: Settings = Settings()
    let readQueues: (Settings) -> QueueRegistry.Entries
  }

  /// The hidden subcommand that the scripts run.
  static let hiddenSubcommand: String = "__complete"

  /// Returns the completions of a command line's last word, one per line, optionally followed by a tab and a summary.
  ///
  /// The result can also be `:file`, `:directory` or `:command N`, which leave the completion to the shell. For
  /// `--option=value`, the candidates are the values without the option's name.
  static func candidates(
    for arguments: ArraySlice<String>,
    readQueues: @escaping (Settings) -> QueueRegistry.Entries = ListedQueues.read
  ) -> String {
    response(for: arguments, in: Context(readQueues: readQueues)).text
  }

  private static func response(for arguments: ArraySlice<String>, in emptyContext: Context) -> Response {
    var context = emptyContext
    var scanner = OptionScanner(arguments: arguments.dropLast(), options: context.options)
    while true {
      do throws(UsageError) {
        let token = try scanner.next()
        if case .option(let option, let value, _) = token {
          context.givenOptionNames.insert(option.longName)
          try option.apply(&context.settings, value)
          continue
        }
        if scanner.isPastOptions, let subcommand = context.subcommand {
          guard subcommand.takesCommand else { return .candidates([]) }
          // The command begins with the word that was just scanned, or else with the incomplete word.
          let nextWordIndex = arguments.count - scanner.remainingArguments.count
          return .command(firstWordIndex: token == nil ? nextWordIndex : nextWordIndex - 1)
        }
        guard case .word(let word) = token else { break }
        if context.subcommand != nil || context.isHelp {
          context.settings.operands.append(word)
        } else if word == "help" {
          context.isHelp = true
        } else {
          guard let subcommand = Subcommand.named(word) else { return .candidates([]) }
          context.subcommand = subcommand
          context.options = subcommand.options
          scanner = OptionScanner(arguments: scanner.remainingArguments, options: context.options)
        }
      } catch {
        // If the last complete argument lacks its value, the incomplete word is that value. Other errors are ignored.
        if let option = scanner.optionWithoutValue { return values(of: option, in: context) }
      }
    }
    return response(forIncompleteWord: arguments.last ?? "", in: context)
  }

  private static func response(forIncompleteWord word: String, in context: Context) -> Response {
    if word.hasPrefix("--"), let equalsSign = word.firstIndex(of: "=") {
      let name = String(word[..<equalsSign])
      let option = context.options.first { $0.names.contains(name) }
      return option.map { values(of: $0, in: context) } ?? .candidates([])
    }
    if word.hasPrefix("-") { return .candidates(optionCandidates(in: context)) }
    if let subcommand = context.subcommand { return operands(of: subcommand, word: word, in: context) }
    var candidates = Subcommand.all.map { Candidate(word: $0.name, summary: $0.summary) }
    if context.isHelp {
      candidates.append(Candidate(word: "tutorial", summary: "Print the first steps"))
    } else {
      candidates.append(Candidate(word: "help", summary: "Print the help of a subcommand"))
    }
    return .candidates(candidates)
  }

  private static func operands(of subcommand: Subcommand, word: String, in context: Context) -> Response {
    let givenCount = context.settings.operands.count
    let maxQueueCount: Int
    switch subcommand.operands {
    case .taskWords: maxQueueCount = 0
    case .workerCommand: maxQueueCount = 1
    case .sourceAndDestination: maxQueueCount = 2
    case .list(_, let maxCount): maxQueueCount = maxCount ?? .max
    case .queuesAndCommand: maxQueueCount = .max
    case .queueAndTaskID:
      // The queue is optional, so names are offered only for a word that cannot begin a random id.
      guard givenCount == 0, !TypedID(word).mayBeUUID else { return runningTaskIDs(context.settings) }
      let queues = queueNames(includingRelated: false, in: context).filter { $0.word.hasPrefix(word) }
      return queues.isEmpty ? runningTaskIDs(context.settings) : .candidates(queues)
    }
    guard givenCount < maxQueueCount else { return .candidates([]) }
    let takesAnyQueue = ["peek", "move", "purge"].contains(subcommand.name)
    return .candidates(queueNames(includingRelated: takesAnyQueue, in: context))
  }

  private static func queueNames(includingRelated: Bool, in context: Context) -> [Candidate] {
    let entries = context.readQueues(context.settings)
    let names = Set(entries.keys).union(includingRelated ? Array(entries.values.joined()) : [])
    return names.filter { QueueName.validationError(for: $0) == nil }.sorted().compactMap { .untrusted($0) }
  }

  /// Returns the names of the options that can still be added to the command line.
  private static func optionCandidates(in context: Context) -> [Candidate] {
    let givenOptions = context.options.filter { context.givenOptionNames.contains($0.longName) }
    let allowedOptions = context.options.filter { option in
      let canBeAdded = option.isRepeatable || !context.givenOptionNames.contains(option.longName)
      return canBeAdded && !givenOptions.contains { $0.conflicts(with: option) }
    }
    return allowedOptions.flatMap { option in
      option.names.map { Candidate(word: $0, summary: option.summary) }
    }
  }

  private static func values(of option: Option, in context: Context) -> Response {
    switch option.shellCompletion {
    case .none: .candidates([])
    case .file: .files
    case .directory: .directories
    case .values(let values): .candidates(values.map { Candidate(word: $0) })
    case .keyword(let word): .candidates([Candidate(word: word)])
    case .runningTaskIDs: runningTaskIDs(context.settings)
    case .workQueues: .candidates(queueNames(includingRelated: false, in: context))
    case .allQueues: .candidates(queueNames(includingRelated: true, in: context))
    }
  }

  /// Requests the ids of the running tasks from the workers, through the broker.
  private static func runningTaskIDs(_ settings: Settings) -> Response {
    .candidates(RunningTasks.shellCompletions(settings).compactMap { .untrusted($0.0, summary: $0.1) })
  }

  // MARK: The scripts, without a newline at the end

  static let bashScript: String = #"""
    # Completions of workq for bash: the program itself says what can follow.

    # Sets "word" to $1 without its quoting, "quote" to the quotation mark that is still open, and "kept" to the start of
    # the word that bash does not replace with a completion.
    _workq_unquote() {
      local index letter unquoted
      word='' quote='' kept=''
      for ((index = 0; index < ${#1}; index++)); do
        letter=${1:index:1}
        case $quote$letter in
          \\) word+=${1:(++index):1} ;;
          \"\\) [[ ${1:index+1:1} == [\"\\\$\`] ]] && word+=${1:(++index):1} || word+=$letter ;;
          \" | \') quote=$letter unquoted=$word ;;
          \"\" | \'\') quote='' ;;
          *)
            word+=$letter
            [[ $quote || $COMP_WORDBREAKS != *"$letter"* ]] || kept=${word%@} ;;
        esac
      done
      [[ ! $quote ]] || kept=$unquoted
    }

    # Completes the path in "word" by the options $1 of compgen.
    _workq_files() {
      local option='' index path
      [[ $word != -*=* ]] || option=${word%%=*}=
      mapfile -t COMPREPLY < <(compgen "$1" -- "${word#"$option"}")
      compopt -o filenames
      [[ ${kept#"$option"} ]] || return 0
      # A path can also follow the separator, as in if=FILE.
      ((${#COMPREPLY[@]})) || { mapfile -t COMPREPLY < <(compgen "$1" -- "${word#"$kept"}") && return; }
      # bash replaces only the part after a colon, by which it cannot tell a directory.
      for index in "${!COMPREPLY[@]}"; do
        path=${COMPREPLY[index]}
        [[ ! -d ${path/#\~/$HOME} ]] || { path+=/ && compopt -o nospace; }
        COMPREPLY[index]=${path#"${kept#"$option"}"}
      done
    }

    _workq() {
      local rest=${COMP_LINE#*"${COMP_WORDS[0]}"} words=() places=() offers=()
      local word quote kept index offer
      # bash also splits words at "=", ":" and "@", so the parts that have no space between them are joined again.
      for ((index = 1; index <= COMP_CWORD; index++)); do
        word=${COMP_WORDS[index]}
        if [[ $index -gt 1 && $word && $rest == "$word"* ]]; then
          words[-1]+=$word
        else
          words+=("$word") places+=("$index")
        fi
        rest=${rest#*"$word"}
      done
      for index in "${!words[@]}"; do
        _workq_unquote "${words[index]}"
        words[index]=$word
      done
      mapfile -t offers < <("${1/#\~/$HOME}" \#(hiddenSubcommand) "${words[@]}" 2>/dev/null)
      case ${offers[0]} in
        :command*)
          index=${places[${offers[0]//[!0-9]/} - 1]}
          if declare -F _command_offset >/dev/null; then
            _command_offset "$index"
          else
            [ "$index" -lt "$COMP_CWORD" ] && offer=-f || offer=-fc
            _workq_files "$offer"
          fi ;;
        :file | :directory)
          _workq_files "-${offers[0]:1:1}" ;;
        *)
          # "compgen -W" would expand the names of queues and the ids of tasks, which other people choose.
          COMPREPLY=()
          for offer in "${offers[@]%%$'\t'*}"; do
            [[ $offer ]] || continue
            [[ $word != --*=* ]] || offer=${word%%=*}=$offer
            [[ $offer == "$word"* ]] || continue
            offer=${offer#"$kept"}
            # After an opening quote, escapes would be wrong, so an offer that needs them is left out.
            case $quote in
              \") [[ $offer != *[\"\\\$\`!]* ]] || continue ;;
              \') [[ $offer != *\'* ]] || continue ;;
              *) [[ ! $offer ]] || printf -v offer %q "$offer" ;;
            esac
            COMPREPLY+=("$offer")
          done ;;
      esac
    }

    complete -F _workq workq
    """#

  static let zshScript: String = #"""
    #compdef workq
    # Completions of workq for zsh: the program itself says what can follow.

    _workq() {
      local -a offers
      offers=(${(f)"$(${(Q)~words[1]} \#(hiddenSubcommand) "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null)"})
      [[ $offers[1] = :command* ]] || compset -P 1 '--*='
      case $offers[1] in
        ':command '<->)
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
          offers=("${(@)offers//\\/\\\\}")
          offers=("${(@)offers//:/\\:}")
          offers=("${(@)offers/$'\t'/:}")
          _describe -t offers offer offers ;;
      esac
    }

    _workq "$@"
    """#

  static let fishScript: String = #"""
    # Completions of workq for fish: the program itself says what can follow.

    function __workq_offers
        set -l words (commandline -opc)
        set -l current (commandline -ct)
        set -l program (string replace -r -- '^~' ~ $words[1])
        set -l offers ($program \#(hiddenSubcommand) $words[2..] "$(string unescape -- "$current")" 2>/dev/null)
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
