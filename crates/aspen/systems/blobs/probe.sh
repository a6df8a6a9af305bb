# Blobs: each round stores a file under a name. The nodes encrypt the files of all systems.
RIGHTS="read:blobs/ write:blobs/"
FLAGS="--encrypt-blobs"

write() { bulk | aspen-cli blob put - --name "$SAMPLE"; }

check() { aspen-cli blob get "$RECEIPT" | is_bulk; }
