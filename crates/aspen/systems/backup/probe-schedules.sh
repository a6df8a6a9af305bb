# Scheduled backups: each round sets a key, and has the leader back the cluster up. The schedule must stay, and
# that backup and the cluster must agree on the key.
RIGHTS="admin"

# Only a cluster without a recovery key needs this file.
export ASPEN_RECOVERY_KEY_FILE=key
backup() { aspen --json backup "$@"; }

# Succeeds if the backup with an id has the key of this round.
agrees() {
    aspen --json restore archive --backup "$1" --only "key:scheduled/$SAMPLE" --dry-run >"$SCRATCH/changes" || return
    grep -q '"unchanged":1' "$SCRATCH/changes" || return 3
}

write() {
    aspen kv set "scheduled/$SAMPLE" 1 >/dev/null
    # A changed schedule is due at once.
    backup schedule create "$PWD/archive" --cron "0 0 1 1 *" --keep $((1000 + 10#${SAMPLE#sample})) >/dev/null
    for _ in $(seq 20); do
        sleep 1
        # Clocks jump in drills, so the newest backup is the one with the highest revision.
        newest=$(backup ls archive | sed 's/"id":"/\n/g' | sed -n 's/^\([^"]*\).*"revision":\([0-9]*\).*/\2 \1/p' | sort -n | tail -1)
        if [ -n "$newest" ] && agrees "${newest#* }"; then echo "${newest#* }" && return; fi
    done
    aspen backup schedule ls >&2
    return 6
}

check() {
    agrees "$RECEIPT"
    aspen --json backup schedule ls >"$SCRATCH/schedules"
    grep -qF "$PWD/archive" "$SCRATCH/schedules" || return 3
    echo "$SAMPLE"
}
