# Volumes: each round stores a file that needs a blob, in a new folder.
RIGHTS="volume-write:probe"

prepare() { create aspen volume create probe; }

write() { bulk | aspen volume put probe "$SAMPLE/file"; }

check() { aspen volume get probe "$SAMPLE/file" | is_bulk; }
