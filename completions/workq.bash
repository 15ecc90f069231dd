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
  mapfile -t offers < <("${1/#\~/$HOME}" __complete "${words[@]}" 2>/dev/null)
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
