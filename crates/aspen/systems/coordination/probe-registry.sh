# The registry of services: each round registers an instance.
RIGHTS="full:registry"

write() { aspen service register registry --address "$SAMPLE:80" --ttl 1h; }

check() { aspen service discover registry; }
