/// The scripts from the manual of workq 2.8, of which users have copies; each text saves its script, and runs it for "invoices".
enum ReleasedScripts {
  static let toQuorum = #"""
    cat >to-quorum <<'END'
    set -eu
    queue=$1 temporary=$1.converting
    shift
    delete() { workq purge "$queue" --delete --if-empty --if-unused --force --quiet; }
    workq declare --check "$temporary" 2>/dev/null || workq declare --check "$queue"
    trap '[ $? = 0 ] || echo "Fix this, and run the script again. Tasks may wait in $temporary." >&2' EXIT
    workq declare "$temporary" --type quorum
    error=$(delete 2>&1) || case $? in
      64 | 78) ;;  # a quorum queue, or already deleted
      75) workq move "$queue" "$temporary" --keep-attempts; delete ;;  # a classic queue with tasks or workers
      *) echo "$error" >&2; exit 1 ;;
    esac
    workq declare "$queue" --type quorum "$@"
    workq move "$temporary" "$queue" --keep-attempts
    workq status "$temporary" --max-waiting 0
    workq purge "$temporary" --delete --force
    workq declare --check --verbose "$queue" 2>&1 | grep 'the type' || true
    END
    sh to-quorum invoices
    """#

  static let changeQuorum = #"""
    cat >change-quorum <<'END'
    set -eu
    queue=$1 temporary=$1.converting
    trap '[ $? = 0 ] || echo "Fix this, and run the script again. Tasks may wait in $temporary." >&2' EXIT
    sh -n to-quorum  # fails if that script is missing
    require() {
      counts=$(workq declare --check "$queue")
      case $counts in
        *" $1") ;;
        *) echo "The queue is in use, so stop its workers and publishers ($counts)." >&2; exit 75 ;;
      esac
    }
    if workq declare --check "$queue" 2>/dev/null; then  # an earlier run may have deleted it
      require '0 consumers'
      workq declare "$temporary" --type quorum
      workq move "$queue" "$temporary" --keep-attempts
      require '0 waiting, 0 consumers'
      workq purge "$queue" --delete --force --quiet
    fi
    exec sh to-quorum "$@"
    END
    sh change-quorum invoices --dead-letter
    """#

  /// The recipe "Change a quorum queue" of workq 3.0, which is no script.
  static let linesForQuorumQueue = #"""
    workq declare invoices.converting --type quorum --overflow reject-publish &&
      workq move invoices invoices.converting --keep-attempts &&
      workq declare --check invoices | grep ' 0 waiting, 0 consumers$' &&
      workq purge invoices --delete --force &&
      workq declare invoices --type quorum --delivery-limit 1000000000 --overflow reject-publish --dead-letter --recreate --force
    """#
}
