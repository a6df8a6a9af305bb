# Plugins: each round has a plugin count in a key of its own.
PLUGIN=kv_counter
NEEDS="a compiler for WebAssembly"
RIGHTS="full:kv-counter"

prepare() { aspen plugin install plugin.wasm; }

write() { aspen plugin call kv-counter increment "{\"name\": \"$SAMPLE\"}"; }

check() {
    count=$(aspen plugin call kv-counter get "{\"name\": \"$SAMPLE\"}")
    # A client repeats a call whose answer comes late, so the count may be above the one that it saw.
    if [ "$count" -ge "$RECEIPT" ]; then echo "$SAMPLE"; else echo "$count"; fi
}
