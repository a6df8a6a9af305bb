# Blobs: each round stores a file under a name.
RIGHTS="read:blobs/ write:blobs/"

write() { bulk | aspen blob put - --name "$SAMPLE"; }

check() { aspen blob get "$RECEIPT" | is_bulk; }
