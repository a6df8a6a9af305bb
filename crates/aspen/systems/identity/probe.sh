# Names: each round adds a program, whose token must be accepted and listed later.
RIGHTS="admin"

# An attempt without an answer may have added the name.
write() {
    aspen token create "p-$(name)" --capability read:identity/ || aspen token renew "p-$(name)"
}

name() { printf %s "$SAMPLE" | cksum | cut -d' ' -f1; }

check() {
    aspen token ls "p-$(name)" >"$SCRATCH/listed"
    grep -q read:identity/ "$SCRATCH/listed" || return 3
    aspen --token "$RECEIPT" user whoami >"$SCRATCH/who"
    if grep -q "p-$(name)" "$SCRATCH/who"; then echo "$SAMPLE"; fi
}
