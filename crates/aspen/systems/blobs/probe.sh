# Blobs: each round stores a file under a name. The nodes encrypt the files of all systems.
RIGHTS="read:blobs/ write:blobs/"
FLAGS="--encrypt-blobs"

write() { bulk | aspen blob put - --name "$SAMPLE"; }

check() { aspen blob get "$RECEIPT" | is_bulk; }
