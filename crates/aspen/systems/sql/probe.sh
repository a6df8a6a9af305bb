# Indexes of SQL: each round sets a key. The index must be ready, and have at least the keys that were there then.
RIGHTS="admin"

prepare() { aspen sql index create probe --prefix sql/ --field sample; }

write() {
    aspen kv set "sql/$SAMPLE" "{\"sample\":\"$SAMPLE\"}" >/dev/null
    aspen kv count sql/
}

check() {
    keys=$(aspen --json sql index ls | grep '"state":"ready"' | grep -o '"keys":[0-9]*') || return 1
    [ "${keys#*:}" -ge "$RECEIPT" ] || return 1
    aspen kv get "sql/$SAMPLE"
}
