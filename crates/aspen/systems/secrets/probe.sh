# Secrets: each round stores a secret, and has the cluster encrypt a text that it must decrypt later.
RIGHTS="policy:probe"

prepare() {
    aspen-cli transit create probe
    http -X PUT -H "X-Vault-Token: $ASPEN_TOKEN" "$SCHEME://$HTTP/v1/sys/policies/acl/probe" -d '{"policy":
        "path \"+/+/probe*\" { capabilities = [\"create\", \"read\", \"update\"] }"}'
}

write() {
    encrypted=$(echo "$SAMPLE" | aspen-cli transit encrypt probe)
    aspen-cli secret put "probe/$SAMPLE" "text=$encrypted"
}

check() {
    encrypted=$(aspen-cli secret get "probe/$SAMPLE" --field text)
    echo "$encrypted" | aspen-cli transit decrypt probe
}
