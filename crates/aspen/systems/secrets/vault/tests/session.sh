#!/usr/bin/env bash
# Uses secrets with OpenBao's program `bao`, which has the commands of `vault`: session.sh BAO FOLDER.
set -euo pipefail
page=$(cd "$(dirname "$0")/../../../../../.." && pwd)/docs/secrets.md
bao=$1
mkdir "$2" && cd "$2"
export HOME=$PWD
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR

vault() { "$bao" "$@"; }
fails() { # TEXT COMMAND..
    local text=$1 said
    shift
    if said=$("$@" 2>&1) || [[ $said != *"$text"* ]]; then
        echo "$* should fail with \"$text\", and said: $said" >&2
        return 1
    fi
}

# The commands of the page, as they are written. Its reader has an authority that openssl made.
openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj '/DC=com/DC=acme/CN=Acme CA' -days 3650 2>/dev/null
openssl rsa -in ca.key -traditional 2>/dev/null | cat - ca.pem >ca-with-key.pem
# That authority has issued two certificates, and revoked one of them.
for name in old lost; do
    openssl req -x509 -newkey ed25519 -nodes -keyout $name.key -out $name.pem -subj /CN=$name -CA ca.pem -CAkey ca.key 2>/dev/null
done
touch index
old_ca() { openssl ca -config <(printf '[a]\ndatabase=index\n') -name a -md sha256 -cert ca.pem -keyfile ca.key "$@" 2>/dev/null; }
old_ca -revoke lost.pem
old_ca -gencrl -crldays 3 >old-crl.pem
# The reader also has the key of a Kubernetes cluster, and the token of a pod.
openssl pkey -in ca.key -pubout >sa.pub
encode() { basenc --base64url -w0 | tr -d =; }
claims='{"iss": "https://kubernetes.default.svc", "aud": ["aspen"], "sub": "system:serviceaccount:shop:web", "exp": 9999999999}'
signed=$(printf '{"alg": "RS256", "kid": "a"}' | encode).$(printf %s "$claims" | encode)
echo "$signed.$(printf %s "$signed" | openssl dgst -sha256 -sign ca.key | encode)" >pod.jwt
mapfile -t commands < <(grep -h '^vault ' "$page" "${page%/*}/certificates.md")
# The script `logins` runs the later sections, which need outside servers.
mapfile -t -O "${#commands[@]}" commands < <(sed '/^## Kubernetes/,$d' "${page%/*}/secret-logins.md" | grep '^vault ')
[ "${#commands[@]}" -ge 15 ]
for command in "${commands[@]}"; do
    eval "$command" >/dev/null || { echo "a command of $page fails: $command" >&2; exit 1; }
done

# What they have made.
[ "$(vault read -field=latest_version transit/keys/orders)" = 2 ]
[ "$(vault kv get -field=user old/app)" = app ]
fails "cannot downgrade" vault secrets tune -version=1 old
vault write corp/roles/any allow_any_name=true >/dev/null
vault write -field=certificate corp/issue/any common_name=a.example.com >cert.pem
vault read -field=certificate corp/cert/crl >crl.pem
openssl verify -CAfile ca.pem -crl_check -CRLfile crl.pem cert.pem >/dev/null
vault write corp/revoke certificate=@cert.pem >/dev/null
vault read -field=certificate corp/cert/crl >crl.pem
for name in cert old lost; do
    fails "certificate revoked" openssl verify -CAfile ca.pem -crl_check -CRLfile crl.pem $name.pem
done
vault secrets enable -path=unlisted pki >/dev/null
[[ $(vault write unlisted/config/ca pem_bundle=@ca-with-key.pem 2>&1) == *crl/import* ]]
[[ $(vault write corp/config/ca pem_bundle=@ca-with-key.pem 2>&1) != *crl/import* ]]
vault write team/roles/any allow_any_name=true >/dev/null
vault write -field=certificate team/issue/any common_name=a.team.example.com >cert.pem
openssl verify -CAfile ca.pem -untrusted team.pem cert.pem >/dev/null
[[ $(openssl x509 -in team.pem -noout -ext nameConstraints) == *Permitted:*DNS:team.example.com* ]]
fails "name constraints" vault write team/issue/any common_name=a.example.com
fails "unsupported argument" vault write transit/keys/other auto_rotation=24h
fails "unsupported argument" vault write team/roles/other allow_any_nmae=true

# The page binds the role to a network that this machine is not in.
role_id=$(vault read -field=role_id auth/approle/role/billing/role-id)
secret_id=$(vault write -f -field=secret_id auth/approle/role/billing/secret-id)
fails "source address" vault write auth/approle/login "role_id=$role_id" "secret_id=$secret_id"
vault write auth/approle/role/billing secret_id_bound_cidrs=127.0.0.0/8 >/dev/null
wrapped=$(vault write -f -wrap-ttl=60s -field=wrapping_token auth/approle/role/billing/secret-id)
secret_id=$(VAULT_TOKEN=$wrapped vault unwrap -field=secret_id)
token=$(vault write -field=token auth/approle/login "role_id=$role_id" "secret_id=$secret_id")
[ "$(VAULT_TOKEN=$token vault kv get -field=user secret/app/web)" = web ]
[ "$(VAULT_TOKEN=$token vault token capabilities secret/data/app/web)" = read ]
VAULT_TOKEN=$token vault token renew >/dev/null
vault token revoke "$token" >/dev/null
vault token revoke "$token" >/dev/null
fails "bad token" vault token lookup "$token"

token=$(vault write -field=token auth/jwt/login role=web jwt=@pod.jwt)
[ "$(VAULT_TOKEN=$token vault kv get -field=user secret/app/web)" = web ]
vault write auth/jwt/role/web bound_claims='{"ref": "main"}' >/dev/null
fails bound_claims vault write auth/jwt/login role=web jwt=@pod.jwt

# Other commands send other arguments that the user did not set.
vault status >/dev/null
vault auth tune -max-lease-ttl=1h approle >/dev/null
vault auth disable jwt >/dev/null
vault secrets tune -max-lease-ttl=720h team >/dev/null
vault kv patch secret/app/web port=80 >/dev/null
vault kv rollback -version=1 secret/app/web >/dev/null
vault kv metadata put -max-versions=3 secret/app/web >/dev/null
vault kv destroy -versions=1 secret/app/web >/dev/null
vault kv list secret/app >/dev/null
echo "bao: the ${#commands[@]} commands of docs/secrets.md, imported authorities, logins and wrapped answers work"
