# Queues: each item is there once, also after a consumer has taken it.
RIGHTS="full:queues/"

write() { aspen queue enqueue queues/items "$SAMPLE"; }

check() { aspen queue peek queues/items --all --limit 1000; }

follow() { while true; do aspen queue dequeue queues/items --wait --visibility 1h; done; }
