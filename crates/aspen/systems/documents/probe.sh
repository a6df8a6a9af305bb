# Documents: each round creates a document, and appends to a list that all rounds share.
RIGHTS="doc-write:probe/"

# A long random key makes the document large enough for a blob, with a single operation.
prepare() {
    create aspen doc create probe/list '{"rounds": []}'
    printf '{"%s": 0, "is_whole": true}' "$(head -c 300000 /dev/urandom | base64 -w0)" | create aspen doc create probe/large -
}

write() {
    aspen doc create "probe/$SAMPLE"
    aspen doc set probe/list rounds.- "$SAMPLE" --text
}

check() {
    aspen doc get "probe/$SAMPLE"
    aspen doc get probe/large is_whole
    aspen doc get probe/list rounds
}

follow() { aspen doc watch probe/list; }
