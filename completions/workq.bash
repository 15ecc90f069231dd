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

_workq() {
  local current=${COMP_WORDS[COMP_CWORD]} rest=${COMP_LINE#*"${COMP_WORDS[0]}"} words=() places=() offers=()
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
  [[ $current != [=:]* ]] || current=''
  mapfile -t offers < <("${1/#\~/$HOME}" __complete "${words[@]}" 2>/dev/null)
  case ${offers[0]} in
    :command*)
      index=${places[${offers[0]//[!0-9]/} - 1]}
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
