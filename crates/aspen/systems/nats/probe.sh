# A stream and a bucket, through the NATS protocol.
FLAGS="--nats-port 0"
RIGHTS="publish:rounds. subscribe:rounds. log-read:rounds read:nats/rounds/ write:nats/rounds/"

# Lengths count bytes.
export LC_ALL=C
INBOX=_INBOX.$$-$RANDOM-$RANDOM

# Reads one byte as a number. Bash reads a zero byte as an empty text.
read_byte() { IFS= read -r -d '' -n 1 byte && printf -v byte %d "'$byte"; }

# Prints the data of WebSocket frames, until the server closes the connection.
unframe() {
    while read_byte && [ $((byte & 15)) != 8 ] && read_byte; do
        length=$byte
        if [ "$length" = 126 ]; then
            read_byte && length=$byte && read_byte && length=$((length * 256 + byte))
        fi
        IFS= read -r -N "$length" data && printf %s "$data"
    done
}

# Sends lines. A frame has a mask of zeros, which leaves its data as it is.
send() {
    local data head=
    printf -v data '%s\r\n' "$@"
    if [ "$SCHEME" = https ] && [ ${#data} -lt 126 ]; then
        printf -v head '\\x82\\x%02x\\x00\\x00\\x00\\x00' $((128 + ${#data}))
    elif [ "$SCHEME" = https ]; then
        printf -v head '\\x82\\xfe\\x%02x\\x%02x\\x00\\x00\\x00\\x00' $((${#data} / 256)) $((${#data} % 256))
    fi
    printf "$head%s" "$data" >&4
}

# Exits with the codes of aspen: 3 for "not found", 5 for "permission denied", and 6 for other failures.
fail() {
    echo "$1" >&2
    case $1 in
    *Violation* | *'"code":403'*) exit 5 ;;
    *'"code":404'*) exit 3 ;;
    *) exit 6 ;;
    esac
}

# Reads the next line that begins with a text into $line. Its second argument is a timeout in seconds.
expect() {
    while read -r -t "${2:-30}" line <&3; do
        line=${line%$'\r'}
        case $line in
        "$1"*) return ;;
        PING) send PONG ;;
        -ERR* | NATS/1.0\ 503*) fail "$line" ;;
        esac
    done
    fail "the server has not sent $1"
}

# Opens the descriptors 3 to read and 4 to write. NATS begins TLS after its first line, which openssl
# cannot do. So a cluster with TLS is reached through its WebSocket.
connect() {
    if [ "$SCHEME" = https ]; then
        mkfifo "$SCRATCH/out" "$SCRATCH/in"
        openssl s_client -quiet -no_ign_eof -nocommands -verify_quiet -verify_return_error \
            -CAfile "$CURL_CA_BUNDLE" -connect "$HTTP" <"$SCRATCH/out" >"$SCRATCH/in" &
        trap "kill $! 2>/dev/null || true" EXIT
        exec 4>"$SCRATCH/out" 3<"$SCRATCH/in"
        printf '%s\r\n' "GET /nats HTTP/1.1" "Host: $HTTP" "Connection: Upgrade" "Upgrade: websocket" \
            "Sec-WebSocket-Version: 13" "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==" "" >&4
        expect "HTTP/1.1 101"
        while read -r -t 30 line <&3 && [ "$line" != $'\r' ]; do :; done
        exec 3< <(unframe <&3 4>&-)
    else
        exec 3<>"/dev/tcp/${NATS%:*}/${NATS##*:}" 4>&3
    fi
    expect INFO
    local options='"verbose":false,"headers":true,"no_responders":true'
    send "CONNECT {$options,\"auth_token\":\"$ASPEN_TOKEN\"}" PING
    expect PONG
    send "SUB $INBOX 1"
}

# Sends a request, and reads the JSON of its answer into $line.
request() { # SUBJECT DATA [HEADER]
    local headers=$'NATS/1.0\r\n'${3:+$3$'\r\n'}$'\r\n'
    send "HPUB $1 $INBOX ${#headers} $((${#headers} + ${#2}))" "$headers$2"
    expect "{"
    [[ $line != *'"error":'* ]] || fail "$line"
}

# Prints the data of the stored message in $line.
stored() { [[ $line =~ \"data\":\"([^\"]*) ]] && base64 -d <<<"${BASH_REMATCH[1]}"; }

prepare() {
    connect
    request '$JS.API.STREAM.CREATE.ROUNDS' '{"name":"ROUNDS","subjects":["rounds.*"],"num_replicas":3}'
    request '$JS.API.STREAM.CREATE.KV_rounds' \
        '{"name":"KV_rounds","subjects":["$KV.rounds.>"],"max_msgs_per_subject":1,"num_replicas":3}'
}

# The receipt is the sequence number of the message.
write() {
    connect
    request "\$KV.rounds.$SAMPLE" "$SAMPLE"
    request "rounds.$SAMPLE" "$SAMPLE" "Nats-Msg-Id: $SAMPLE"
    [[ $line =~ \"seq\":\ ?([0-9]+) ]] && echo "${BASH_REMATCH[1]}"
}

# The first and the last message of the round's subject must both be the acknowledged message.
check() {
    connect
    request '$JS.API.STREAM.MSG.GET.KV_rounds' "{\"last_by_subj\":\"\$KV.rounds.$SAMPLE\"}"
    [ "$(stored)" = "$SAMPLE" ] || { echo "the key has another value" && return; }
    for query in '"seq":1,"next_by_subj"' '"last_by_subj"'; do
        request '$JS.API.STREAM.MSG.GET.ROUNDS' "{$query:\"rounds.$SAMPLE\"}"
        [[ $line =~ \"seq\":$RECEIPT[,}] ]] || { echo "the message is not only at $RECEIPT" && return; }
    done
    stored && echo
}

follow() {
    connect
    send "SUB rounds.* 2" PING
    expect PONG
    echo subscribed
    while expect "sample" 3600; do echo "$line"; done
}
