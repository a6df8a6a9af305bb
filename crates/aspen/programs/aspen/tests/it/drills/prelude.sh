# What all probes can use. The harness reads this file before the probe.
set -euo pipefail
shopt -s inherit_errexit
umask 077

# Runs a command that creates something. It may exist from an earlier attempt.
create() { "$@" || [ $? = 4 ]; }

# Prints about 300 KB, or BULK_KB, that only this round has.
bulk() { seq -f "$SAMPLE-%06g" $((${BULK_KB:-300} * 50)); }

# Prints the sample if the standard input is the output of `bulk`.
is_bulk() {
    cat >"$SCRATCH/read"
    if bulk | cmp -s - "$SCRATCH/read"; then echo "$SAMPLE"; else echo "$(wc -c <"$SCRATCH/read") other bytes"; fi
}

# curl with the exit codes of aspen: 3 for "not found" and 5 for "permission denied".
http() {
    local status
    status=$(curl -q -sS --max-time 30 -o "$SCRATCH/body" -w '%{http_code}' "$@") || return 6
    case $status in 2??) cat "$SCRATCH/body"; return ;; esac
    echo "HTTP $status: $(cat "$SCRATCH/body")" >&2
    case $status in 404) return 3 ;; 401 | 403) return 5 ;; *) return 6 ;; esac
}

# git with an author, and with a time limit for nodes that do not answer.
git() {
    command git -c user.name=Ada -c user.email=ada@example.com -c init.defaultBranch=main \
        -c http.lowSpeedLimit=1 -c http.lowSpeedTime=30 "$@"
}
