# Backups: each round sets a key and backs the cluster up. That backup and the cluster must agree on the key.
RIGHTS="admin"

# Only a cluster without a recovery key needs this file.
export ASPEN_RECOVERY_KEY_FILE=key
backup() { aspen --json backup "$@"; }

# A backup that names lost data of other probes has this key too.
write() {
    aspen kv set "backup/$SAMPLE" 1 >/dev/null
    backup create archive >"$SCRATCH/made" || grep -q incomplete "$SCRATCH/made"
    grep -o '"id":"[^"]*' "$SCRATCH/made" | cut -c7-
}

check() {
    aspen --json restore archive --backup "$RECEIPT" --only "key:backup/$SAMPLE" --dry-run >"$SCRATCH/changes" || return
    grep -q '"unchanged":1' "$SCRATCH/changes" || return 3
    echo "$SAMPLE"
}
