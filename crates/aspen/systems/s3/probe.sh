# S3: each round stores an object. Clients sign with an access key, and have no token.
FLAGS="--s3-port 0"

s3() {
    . ./key
    http --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
        -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$SCHEME://$S3/$1" "${@:2}"
}

prepare() {
    aspen s3 key create --capability full:probe/ >key
    s3 probe --head || s3 probe -X PUT
}

write() { bulk >"$SCRATCH/object" && s3 "probe/$SAMPLE" -T "$SCRATCH/object"; }

check() { s3 "probe/$SAMPLE" | is_bulk; }
