# Jobs: each round submits a job, which must exist once.
RIGHTS="job:probe worker:probe"

write() { aspen job submit probe --tag "$SAMPLE" --data "\"$SAMPLE\""; }

check() {
    aspen job show "$RECEIPT" >"$SCRATCH/job"
    aspen --json job ls --type probe --tag "$SAMPLE" | grep -o "$SAMPLE"
}

follow() { aspen job worker start --type probe -- sh -c "cat >>$SCRATCH/stdout"; }
