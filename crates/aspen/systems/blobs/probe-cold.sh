# The cold tier: each round stores a file, and the nodes move it to an outside S3 server during the drill.
RIGHTS="read:blobs/ write:blobs/"

# The server is a node of its own, which no drill harms. It ends when the drill deletes its folder.
start_server() {
    setsid bash -c 'aspen start --data-dir server --http-port 0 --s3-port 0 &
        while [ -d server ] || [ $SECONDS -lt 30 ]; do sleep 1; done; kill $!' </dev/null >server.log 2>&1 &
}

# Creates a key and a bucket there.
open_server() (
    unset ASPEN_TOKEN
    url=http://$(sed -n 's/.*listening: s3=//p' server.log | grep .)
    { aspen --ticket server/cluster-ticket.txt s3 key create && echo "AWS_ENDPOINT_URL=$url"; } >key
    . ./key
    http --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
        -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -X PUT "$url/far"
    mv key credentials
)

# One file is cold before the drill begins, so that even a short drill reads from the server.
prepare() {
    [ -e server.log ] || start_server
    [ -e credentials ] || open_server
    if [ ! -s first ]; then
        aspen secret put cold/s3 $(cat credentials)
        aspen blob policy cold/ --cold s3://far/probe --after 0s --credentials cold/s3
        seq 60000 | aspen blob put - --name cold/first >first
    fi
    aspen --json blob show "$(cat first)" >"$SCRATCH/shown"
    grep -q '"cold":' "$SCRATCH/shown"
}

# The server has a new port when a recorded drill continues.
resume() {
    # The server of the previous drill may hold the UDP port for another moment.
    if [ ! -e resumed ] || grep -q ' ERROR ' server.log; then rm -f server.log && start_server && touch resumed; fi
    port=$(sed -n 's/.*listening: s3=.*://p' server.log | grep .)
    sed -i "/^AWS_ENDPOINT_URL/s/[0-9]*$/$port/" credentials
    aspen secret put cold/s3 $(cat credentials)
}

write() { bulk | aspen blob put - --name "cold/$SAMPLE"; }

check() {
    aspen blob get "$(cat first)" >"$SCRATCH/first"
    seq 60000 | cmp - "$SCRATCH/first"
    aspen blob get "$RECEIPT" | is_bulk
}
