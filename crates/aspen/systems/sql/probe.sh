# Indexes of SQL: each round sets a key. The index must be ready, and have at least the keys that were there then.
RIGHTS="admin"

prepare() { aspen-cli index create probe --prefix sql/ --field sample; }

write() {
    aspen-cli kv set "sql/$SAMPLE" "{\"sample\":\"$SAMPLE\"}" >/dev/null
    aspen-cli kv count sql/
}

check() {
    keys=$(aspen-cli --json index ls | grep '"state":"ready"' | grep -o '"keys":[0-9]*') || return 1
    [ "${keys#*:}" -ge "$RECEIPT" ] || return 1
    aspen-cli kv get "sql/$SAMPLE"
}
