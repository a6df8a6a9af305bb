# Schedules: each round sets a schedule, and sees a schedule that was there all the time run again.
RIGHTS="job:scheduled"

prepare() { aspen job schedule create beat --every 1s --type scheduled --overlap allow; }

runs() { aspen --json job schedule show beat | sed 's/.*"runs":\([0-9]*\).*/\1/'; }

write() {
    before=$(runs)
    aspen job schedule create "$SAMPLE" --every 1000h --type scheduled --data "\"$SAMPLE\""
    while now=$(runs); [ "$now" = "$before" ]; do sleep 0.5; done
}

check() { aspen --json job schedule show "$SAMPLE"; }
