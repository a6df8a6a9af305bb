# Jobs whose data is so large that it is a blob.
RIGHTS="job:large"
BULK_KB=1600

write() { { printf '"' && bulk | tr '\n' ' ' && printf '"'; } | aspen job submit large --data-file -; }

check() { aspen --json job show "$RECEIPT" | sed 's/.*"data":"//; s/".*//' | tr -d '\n' | tr ' ' '\n' | is_bulk; }
