# Sourced by `terraform` and `logins`: installs Vault's programs, and has functions for nodes in a temporary folder.
set -Eeuo pipefail
tests=$(cd "$(dirname "$0")" && pwd)
cd "$tests/../../../../../.."
. .ci/prepare
repository=$PWD
target=${CARGO_TARGET_DIR:-$PWD/target}
command -v openssl >/dev/null && command -v jq >/dev/null || install_package openssl jq
install_vault "$target/vault-peers"
build_programs
export PATH=${BIN:-$target/debug}:$target/vault-peers/bin:$PATH

enter_folder() {
    folder=$(mktemp -d)
    cd "$folder"
    export HOME=$folder NO_PROXY=127.0.0.1,localhost no_proxy=127.0.0.1,localhost
    trap '{ kill -9 $(jobs -p) || true; wait; } 2>/dev/null; rm -rf "$folder"' EXIT
    trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR
}

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }

eventually() { # COMMAND..
    local end=$((SECONDS + 300))
    until "$@" >attempt.log 2>&1; do
        [ "$SECONDS" -lt "$end" ] || { tail -n 20 ./*.log >&2; return 1; }
        sleep 0.3
    done
}

start_node() { # N PORT FLAGS..
    aspen start --data-dir "node-$1" --node-id "$1" --http-port 0 --vault-port "$2" --seal-key-file "seal-$1" "${@:3}" >"node-$1.log" 2>&1 &
}

# Starts the first node, and points Vault's clients at it.
start_cluster() { # FLAGS..
    VAULT_ADDR=http://127.0.0.1:$(free_port)
    start_node 1 "${VAULT_ADDR##*:}" "$@"
    eventually curl -fs "$VAULT_ADDR/v1/sys/health"
    VAULT_TOKEN=$(cat node-1/secrets-root-token)
    export VAULT_ADDR VAULT_TOKEN ASPEN_TICKET=$PWD/node-1/cluster-ticket.txt
}
