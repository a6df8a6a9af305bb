# Names: each round adds a program, whose token must be accepted and listed later.
RIGHTS="admin"

# An attempt without an answer may have added the name.
write() {
    aspen-cli token create "p-$(name)" --capability read:identity/ || aspen-cli token renew "p-$(name)"
}

name() { printf %s "$SAMPLE" | cksum | cut -d' ' -f1; }

check() {
    aspen-cli token ls "p-$(name)" >"$SCRATCH/listed"
    grep -q read:identity/ "$SCRATCH/listed" || return 3
    aspen-cli --token "$RECEIPT" whoami >"$SCRATCH/who"
    if grep -q "p-$(name)" "$SCRATCH/who"; then echo "$SAMPLE"; fi
}
