# Logs: each round appends an event, which must be there once.
RIGHTS="log-read:events log-write:events"
# A member ends the access of a client as soon as it has applied the revocation.
GRACE_SECONDS=5

prepare() { create aspen-cli log create events; }

write() { aspen-cli log append events "$SAMPLE"; }

check() { aspen-cli log tail events --from 0 --end; }

follow() { aspen-cli log tail events --from 0; }
