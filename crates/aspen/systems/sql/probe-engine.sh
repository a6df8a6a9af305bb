# The SQL engine: each round sets a key, which a query must find through an index.
RIGHTS="admin"
NEEDS="the SQL engine"

prepare() { aspen sql index create queried --prefix queried/ --field sample; }

write() { aspen kv set "queried/$SAMPLE" "{\"sample\":\"$SAMPLE\"}"; }

check() {
    aspen --json sql index ls | grep -q '"state":"ready"' || return 1
    aspen sql "SELECT key FROM kv WHERE key LIKE 'queried/%' AND value->>'sample' = \$1" "$SAMPLE"
}
