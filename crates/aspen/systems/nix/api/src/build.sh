#!/bin/sh
# Builds with Nix in a job, reads from a cache of the cluster, and uploads all that it has built. build.rs has its inputs.
set -euf
fail() { echo "$1" >&2; exit 1; }
setting() { export NIX_CONFIG="${NIX_CONFIG:-}
$1"; }

command -v nix >/dev/null || fail "this worker has no nix. Install it there, or choose a pool of workers that have it"
own=$(mktemp -d)
trap 'rm -rf "$own"' EXIT
# What Nix remembers of a cache may be out of date.
export XDG_CACHE_HOME="$own/cache"
setting "extra-experimental-features = nix-command flakes"
setting "extra-trusted-public-keys = $NIX_CACHE_KEY"
setting "connect-timeout = 10"

# In the job's sandbox the store is new, and Nix cannot create a sandbox of its own.
if [ ! -e /nix ] && [ -d /job/work ]; then
    mkdir -p /nix/store /nix/var/nix
    setting "sandbox = false"
    setting "build-users-group ="
fi

if [ -n "${NIX_TOKEN:-}" ]; then
    for url in $NIX_CACHE_URLS; do
        host=${url#*://}
        echo "machine $(echo "${host%:*}" | tr -d '[]') login nix password $NIX_TOKEN"
    done >"$own/netrc"
    setting "netrc-file = $own/netrc"
fi
unset NIX_TOKEN

if [ -n "$NIX_CACHE_AUTHORITY" ]; then
    echo "$NIX_CACHE_AUTHORITY" >"$own/ca.pem"
    for file in "${NIX_SSL_CERT_FILE:-}" /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt; do
        if [ -r "$file" ]; then cat "$file" >>"$own/ca.pem"; break; fi
    done
    export NIX_SSL_CERT_FILE="$own/ca.pem"
fi

cache=
for url in $NIX_CACHE_URLS; do
    if nix store ping --option download-attempts 2 --store "$url" >"$own/ping" 2>&1; then cache=$url; break; fi
done
if [ -n "$cache" ]; then
    setting "extra-substituters = $cache"
else
    cat "$own/ping" >&2
    echo "cannot read the cache, so this build runs without it. A private cache needs a secret with the field nix_token" >&2
fi

# Unpacked files have new dates. Nix would take them for changes, or for the flake's lastModified.
commit=${CI_COMMIT:-}
if [ -d .git ]; then
    command -v git >/dev/null || fail "this worker has no git, which Nix needs for this flake. Install it there"
    git update-index -q --refresh || true
elif [ ${#commit} = 40 ] && [ "$1" = -- ]; then
    find . -exec touch -h -d @1 {} +
    [ $# -gt 1 ] || set -- -- .
    for word; do
        shift
        case $word in . | .#*) word="path:.?rev=$commit${word#.}" ;; esac
        set -- "$@" "$word"
    done
fi

# The next job needs the tools and libraries that only the build depends on. The hook lists their derivations,
# because Nix 2.8 leaves OUT_PATHS empty.
: >"$own/built"
if [ "$NIX_CACHE_UPLOAD" = true ]; then
    # shellcheck disable=SC2016 # Nix sets the variable for the hook.
    printf '#!/bin/sh\necho "$DRV_PATH" >>"%s"\n' "$own/built" >"$own/hook"
    chmod +x "$own/hook"
    setting "post-build-hook = $own/hook"
fi

upload() { # A file with store paths.
    for url in $cache $NIX_CACHE_URLS; do
        if xargs -r nix copy --refresh --to "$url?compression=zstd" <"$1"; then return; fi
    done
    return 1
}
upload_built() {
    xargs -r nix-store --query --outputs <"$own/built" >"$own/outputs" && upload "$own/outputs" ||
        echo "cannot upload all that was built, so the next job builds it again" >&2
}

# Nix turns caches off on a machine that has only a loopback interface, unless the option is explicit.
nix build --option substitute true --fallback --print-build-logs --json --out-link "$own/result" "$@" >"$ASPEN_RESULT" || {
    status=$?
    upload_built
    exit $status
}
(set +f; readlink "$own"/result*) >"$own/outputs" || fail "the build has no results"
cat "$own/outputs"
if [ "$NIX_CACHE_UPLOAD" != true ]; then echo "this build does not upload its results" >&2; exit; fi

upload "$own/outputs" ||
    fail "cannot upload the results. If the cache denies it, give the job a secret whose field nix_token may write there"
upload_built
