# Backups: each round sets a key and backs the cluster up. That backup and the cluster must agree on the key.
RIGHTS="admin"

backup() { aspen --json backup "$@" --backup-key-file key; }

# A backup that names lost data of other probes has this key too.
write() {
    aspen kv set "backup/$SAMPLE" 1 >/dev/null
    backup create archive >"$SCRATCH/made" || grep -q incomplete "$SCRATCH/made"
    grep -o '"id":"[^"]*' "$SCRATCH/made" | cut -c7-
}

check() {
    backup restore archive --backup "$RECEIPT" --only "keys:backup/$SAMPLE" --dry-run >"$SCRATCH/changes" || return
    grep -q '"unchanged":1' "$SCRATCH/changes" || return 3
    echo "$SAMPLE"
}
