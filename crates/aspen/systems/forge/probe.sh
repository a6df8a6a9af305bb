# The forge: each round pushes a branch with git, and opens an issue.
RIGHTS="repo-write:probe/forge"

prepare() { aspen repo show probe/forge || aspen repo create probe/forge; }

url() { echo "$SCHEME://git:$ASPEN_TOKEN@$HTTP/git/probe/forge.git"; }

write() {
    aspen repo issue create "$SAMPLE" --repo probe/forge
    cd "$SCRATCH" && git init -q . && bulk >file && git add file && git commit -qm "$SAMPLE"
    git push -q "$(url)" "HEAD:refs/heads/$SAMPLE"
}

check() {
    aspen repo issue show "$RECEIPT" --repo probe/forge >"$SCRATCH/issue"
    grep -q "$SAMPLE" "$SCRATCH/issue" || return 3
    git clone -q --single-branch --branch "$SAMPLE" "$(url)" "$SCRATCH/clone"
    is_bulk <"$SCRATCH/clone/file"
}
