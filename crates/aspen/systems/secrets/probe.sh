# Secrets: each round logs in with a JWT, stores a secret, and has the cluster encrypt a text that it must decrypt later.
RIGHTS="policy:probe"

# A public key, and its token for the subject `probe`, which lasts for centuries.
ISSUER='-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAfOsUWoRqTVBAcEu9ttFWnGzkXZZvTNJKgL2UNx41riU=\n-----END PUBLIC KEY-----'
JWT=eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJwcm9iZSIsImV4cCI6OTk5OTk5OTk5OX0.
JWT+=0SMOgKLmm9oocKeY7PLTYlUi_qrE2BUzg_wbmtpsbzjPr2B8qu4Ee9h8GWiMWzY4fBwl1_zNrmj9kb7xkuFrDw

prepare() {
    http -H "X-Vault-Token: $ASPEN_TOKEN" "$SCHEME://$HTTP/v1/sys/auth/jwt" >/dev/null 2>&1 ||
        http -H "X-Vault-Token: $ASPEN_TOKEN" "$SCHEME://$HTTP/v1/sys/auth/jwt" -d '{"type": "jwt"}'
    http -H "X-Vault-Token: $ASPEN_TOKEN" "$SCHEME://$HTTP/v1/auth/jwt/config" -d "{\"jwt_validation_pubkeys\": \"$ISSUER\"}"
    http -H "X-Vault-Token: $ASPEN_TOKEN" "$SCHEME://$HTTP/v1/auth/jwt/role/probe" -d '{"bound_subject": "probe", "user_claim": "sub"}'
    aspen secret transit create probe
    http -X PUT -H "X-Vault-Token: $ASPEN_TOKEN" "$SCHEME://$HTTP/v1/sys/policies/acl/probe" -d '{"policy":
        "path \"+/+/probe*\" { capabilities = [\"create\", \"read\", \"update\"] }"}'
}

write() {
    http "$SCHEME://$HTTP/v1/auth/jwt/login" -d "{\"role\": \"probe\", \"jwt\": \"$JWT\"}" >/dev/null
    encrypted=$(echo "$SAMPLE" | aspen secret transit encrypt probe)
    aspen secret put "probe/$SAMPLE" "text=$encrypted"
}

check() {
    encrypted=$(aspen secret get "probe/$SAMPLE" --field text)
    echo "$encrypted" | aspen secret transit decrypt probe
}
