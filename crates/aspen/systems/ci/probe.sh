# Pipelines: each round pushes a branch, which must start one run. No worker takes its job.
RIGHTS="repo-write:probe/ci pipelines"

prepare() { aspen repo show probe/ci || aspen repo create probe/ci; }

write() {
    # This fails first if the token is invalid: git has no exit code for that.
    aspen repo show probe/ci
    cd "$SCRATCH" && git init -q . && mkdir .aspen
    echo '{"triggers": {"refs": "sample*"},
        "stages": [{"name": "all", "jobs": [{"name": "test", "script": "true"}]}]}' >.aspen/ci.json
    git add .aspen && git commit -qm 'Add a pipeline'
    git push -q "$SCHEME://git:$ASPEN_TOKEN@$HTTP/git/probe/ci.git" "HEAD:refs/heads/$SAMPLE"
}

# A run starts a moment after its push, so a missing run means "ask again".
check() { aspen ci ls probe/ci --limit 500 | grep "$SAMPLE"; }

follow() {
    until aspen ci show probe/ci/1 >"$SCRATCH/run"; do sleep 0.2; done
    aspen ci logs probe/ci/1 --follow 2>&1
}
