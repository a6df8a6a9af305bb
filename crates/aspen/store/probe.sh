# Keys: a small value, and a large one that the store keeps as a blob.
RIGHTS="full:kv/"
BULK_KB=1600

write() {
    bulk | aspen kv set "kv/large/$SAMPLE" --file -
    aspen kv set "kv/small/$SAMPLE" "$SAMPLE"
}

check() {
    value=$(aspen kv get "kv/small/$SAMPLE")
    aspen kv get "kv/large/$value" | is_bulk
}

follow() { aspen kv watch kv/small/; }
