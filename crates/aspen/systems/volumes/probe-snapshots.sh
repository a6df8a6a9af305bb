# Snapshots of volumes: each round stores a file that needs a blob, takes a snapshot, and replaces the file.
# Only the snapshot then keeps the blob.
RIGHTS="volume-admin:snapshots"
BULK_KB=60

prepare() { create aspen volume create snapshots; }

write() {
    bulk | aspen volume put snapshots "$SAMPLE/file"
    aspen volume snapshot snapshots "$SAMPLE" >/dev/null
    echo replaced | aspen volume put snapshots "$SAMPLE/file"
}

check() { aspen volume get snapshots ".snapshots/$SAMPLE/$SAMPLE/file" | is_bulk; }
