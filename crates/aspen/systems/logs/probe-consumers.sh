# Consumer groups: each round appends an event and consumes it. The group must deliver it, and never fall behind it again.
RIGHTS="log-read:consumed log-write:consumed consume:consumed"
GRACE_SECONDS=5

field() { sed -n "s/.*\"$1\": *\([0-9]*\).*/\1/p"; }
position() { aspen --json log consumers consumed | field position; }

prepare() {
    create aspen log create consumed
    aspen log append consumed-idle first
}

write() {
    seq=$(aspen --json log append consumed "$SAMPLE" --key one | field first)
    # Failed rounds have left events.
    at=0
    while [ "$at" -le "$seq" ]; do
        timeout 30 aspen log consume consumed probe --count 1 >>delivered
        at=$(position)
    done
    echo "$seq"
}

check() {
    at=$(position)
    if [ "${at:-0}" -gt "$RECEIPT" ]; then grep -m1 -Fx "$SAMPLE" delivered || echo skipped; else echo "back at $at"; fi
}

follow() { aspen log consume consumed-idle "follower-$$"; }
