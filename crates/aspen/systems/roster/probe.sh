# The roster stores nothing, so a round only has to pass from one program to another.
RIGHTS="publish:probe/ subscribe:probe/"

write() {
    timeout 30 aspen channel sub "probe/$SAMPLE" --count 1 >"$SCRATCH/event" &
    subscriber=$!
    trap 'kill $subscriber 2>/dev/null || true' EXIT
    aspen channel pub "probe/$SAMPLE" "$SAMPLE" --wait 10s
    wait $subscriber && grep -x "$SAMPLE" "$SCRATCH/event"
}
