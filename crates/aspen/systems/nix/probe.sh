# Nix caches: each round uploads a path as Nix does, first its archive and then its narinfo.
RIGHTS="nix-write:probe"

cache() { http -u "nix:$ASPEN_TOKEN" "${@:2}" "$SCHEME://$HTTP/nix/probe/$1"; }

# Strings of an archive, each below 256 bytes.
words() {
    local word size zeros='\0\0\0\0\0\0\0'
    for word; do
        printf -v size '\\x%02x' ${#word}
        printf '%b%s%b' "$size$zeros" "$word" "${zeros:0:2 * (-${#word} & 7)}"
    done
}

# The SHA-256 of the standard input in Nix's base32.
nix_hash() {
    local hex bit digits=0123456789abcdfghijklmnpqrsvwxyz
    hex=$(sha256sum) && hex=${hex:0:64}00
    for ((bit = 255; bit >= 0; bit -= 5)); do
        printf %s "${digits:0x${hex:bit / 8 * 2 + 2:2}${hex:bit / 8 * 2:2} >> bit % 8 & 31:1}"
    done
}

prepare() { create aspen nix cache create probe; }

write() {
    words nix-archive-1 '(' type regular contents "$SAMPLE" ')' >"$SCRATCH/nar"
    hash=$(nix_hash <"$SCRATCH/nar")
    cache "nar/$hash.nar" -T "$SCRATCH/nar"
    cache "${hash:20}.narinfo" -X PUT --data-binary "StorePath: /nix/store/${hash:20}-probe
URL: nar/$hash.nar
NarHash: sha256:$hash
NarSize: $(wc -c <"$SCRATCH/nar")"
    echo "$hash"
}

check() { cache "nar/${RECEIPT:20}-$RECEIPT.nar" | tr -c '[:graph:]' '\n'; }
