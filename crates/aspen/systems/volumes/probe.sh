# Volumes: each round stores a file that needs a blob, in a new folder.
RIGHTS="volume-write:probe"

prepare() { create aspen-cli volume create probe; }

write() { bulk | aspen-cli volume put probe "$SAMPLE/file"; }

check() { aspen-cli volume get probe "$SAMPLE/file" | is_bulk; }
