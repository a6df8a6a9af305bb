# Shards: each round stores a file, and the nodes replace its copies by shards while the drill goes on.
RIGHTS="read:blobs/ write:blobs/"

# One file has shards before the drill begins, so that even a short drill harms some.
prepare() {
    # Only once, since nodes move nothing until they have compared a changed policy.
    if [ ! -s first ]; then
        aspen blob policy shards/ --erasure 2+1 --after 0s
        seq 50000 | aspen blob put - --name shards/first >first
    fi
    [ "$(aspen --json blob show "$(cat first)" | grep -o '"[012]:' | wc -l)" = 3 ]
}

write() { bulk | aspen blob put - --name "shards/$SAMPLE"; }

check() {
    aspen blob get "$(cat first)" >"$SCRATCH/first"
    seq 50000 | cmp - "$SCRATCH/first"
    aspen blob get "$RECEIPT" | is_bulk
}
