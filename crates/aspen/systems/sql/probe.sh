# SQL: each round sets a key, which a query must find through an index. Without the engine, which takes long to
# build, the index must only be ready and have at least the keys that were there at the round.
RIGHTS="admin"

prepare() { aspen-cli index create probe --prefix sql/ --field sample; }

write() {
    aspen-cli kv set "sql/$SAMPLE" "{\"sample\":\"$SAMPLE\"}" >/dev/null
    aspen-cli kv count sql/
}

check() {
    keys=$(aspen-cli --json index ls | grep '"state":"ready"' | grep -o '"keys":[0-9]*') || return 1
    [ "${keys#*:}" -ge "$RECEIPT" ] || return 1
    if command -v net-sql >/dev/null; then
        aspen-cli sql "SELECT key FROM kv WHERE key LIKE 'sql/%' AND value->>'sample' = \$1" "$SAMPLE"
    else
        aspen-cli kv get "sql/$SAMPLE"
    fi
}
