# Documents: each round creates a document, and appends to a list that all rounds share.
RIGHTS="doc-write:probe/"

# A long random key makes the document large enough for a blob, with a single operation.
prepare() {
    create aspen-cli doc create probe/list '{"rounds": []}'
    printf '{"%s": 0, "is_whole": true}' "$(head -c 300000 /dev/urandom | base64 -w0)" | create aspen-cli doc create probe/large -
}

write() {
    aspen-cli doc create "probe/$SAMPLE"
    aspen-cli doc set probe/list rounds.- "$SAMPLE" --text
}

check() {
    aspen-cli doc get "probe/$SAMPLE"
    aspen-cli doc get probe/large is_whole
    aspen-cli doc get probe/list rounds
}

follow() { aspen-cli doc watch probe/list; }
