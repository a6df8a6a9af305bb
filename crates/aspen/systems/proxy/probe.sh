# The proxy stores nothing, so a round only has to pass through it: to the HTTP port of a node.
FLAGS="--proxy-allow loopback"
RIGHTS="admin"

write() {
    exec 3< <(exec aspen service proxy start --target "$HTTP")
    tunnel=$!
    read -r _ _ address <&3 || wait $tunnel
    trap 'kill $tunnel' EXIT
    http "$SCHEME://$address/healthz"
}
