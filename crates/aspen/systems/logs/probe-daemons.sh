# Daemons: each round gives a daemon an event, which it must count once.
RIGHTS="log-write:daemon-in log-read:daemon-in log-read:daemon-out"

prepare() {
    create aspen log create daemon-in
    create aspen log create daemon-out
    create aspen daemon run native:counter --name probe --input daemon-in --output daemon-out
}

write() { aspen log append daemon-in "$SAMPLE" >/dev/null; }

check() {
    # A recovery leaves a gap in the numbers of events, so the place in the log counts.
    place=$(aspen log tail daemon-in --from 0 --end | grep -nFx "$SAMPLE" | sed -n '1s/:.*//p')
    [ -n "$place" ] || return 1
    total=$(aspen log tail daemon-out --from 0 --end | sed -n "${place}p")
    # The daemon answers a moment later, so a missing output means "ask again".
    [ -n "$total" ] || return 1
    if [ "$total" = "$place" ]; then echo "$SAMPLE"; else echo "event $place made $total"; fi
}
