# The etcd API, through its JSON gateway.
FLAGS="--etcd-port 0"
RIGHTS="full:etcd/"

encode() { printf %s "$1" | base64; }
etcd() { http -H "Authorization: $ASPEN_TOKEN" "$SCHEME://$ETCD/v3/$1" -d "$2"; }
values() { sed -un 's/.*"value":"\([^"]*\)".*/\1/p' | while read -r value; do base64 -d <<<"$value" && echo; done; }

write() { etcd kv/put "{\"key\": \"$(encode "etcd/$SAMPLE")\", \"value\": \"$(encode "$SAMPLE")\"}"; }

check() { { etcd kv/range "{\"key\": \"$(encode "etcd/$SAMPLE")\"}" && echo; } | values; }

# As in etcd, the stream stays open after the node has cancelled its watch.
follow() {
    range="{\"key\": \"$(encode etcd/)\", \"range_end\": \"$(encode etcd0)\"}"
    exec 3< <(exec curl -qsSN -H "Authorization: $ASPEN_TOKEN" "$SCHEME://$ETCD/v3/watch" \
        -d "{\"create_request\": $range}")
    trap "kill $!" EXIT
    while read -r answer <&3 && [[ $answer != *'"canceled":true'* ]]; do values <<<"$answer"; done
    echo "$answer" >&2 && return 1
}
