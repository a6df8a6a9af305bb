# Federation: a drill has one cluster, so it follows itself, over a real session. A round counts once its key has
# arrived under the other prefix.
RIGHTS="full:shared/ read:followed/"

prepare() {
    aspen federation share itself --keys shared/ |
        aspen federation follow - --as itself --under followed/
}

write() {
    aspen kv set "shared/$SAMPLE" "$SAMPLE" >/dev/null
    for _ in {1..60}; do
        aspen kv get "followed/shared/$SAMPLE" 2>/dev/null && return || [ $? = 3 ]
        sleep 0.25
    done
    return 1
}

check() { aspen --json kv get -v "followed/shared/$SAMPLE" | sed '/"origin":"itself"/!d'; }
