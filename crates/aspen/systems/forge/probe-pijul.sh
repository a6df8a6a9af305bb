# Pijul: each round pushes a file to a channel of its own.
RIGHTS="repo-write:probe/pijul"
NEEDS=pijul

prepare() { create aspen repo create probe/pijul --pijul; }

url() { aspen repo pijul-url probe/pijul | sed "s|@.*|@$HTTP/pijul/probe/pijul/$SAMPLE|"; }

# Pijul has no time limit for nodes that do not answer.
remote() {
    [ "$SCHEME" = http ] || export SSL_CERT_FILE=$CURL_CA_BUNDLE
    timeout --foreground 60 pijul "$@" >&2
}

write() {
    url=$(url)
    export HOME=$SCRATCH
    ssh-keygen -q -t ed25519 -N '' -f ~/key
    pijul init --channel "$SAMPLE" ~/work && cd ~/work && bulk >file && pijul add file
    ssh-agent sh -c 'ssh-add -q ~/key && pijul record -am "$SAMPLE"'
    remote push --all "$url"
}

check() {
    url=$(url)
    remote clone --channel "$SAMPLE" "$url" "$SCRATCH/clone"
    [ -e "$SCRATCH/clone/file" ] || return 3
    is_bulk <"$SCRATCH/clone/file"
}
