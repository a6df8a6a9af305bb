# The console: each round logs in with a link, and reads a page. Sessions end by themselves, so there is nothing to check later.
RIGHTS="job:probe"

write() {
    local link
    link=$(aspen console --address "$SCHEME://$HTTP")
    curl -q -fsS --max-time 30 -o /dev/null -c "$SCRATCH/cookies" "$link" || return 6
    http -b "$SCRATCH/cookies" "$SCHEME://$HTTP/tables" >/dev/null
}
