# Logs: each round appends an event, which must be there once.
RIGHTS="log-read:events log-write:events"
# A member ends the access of a client as soon as it has applied the revocation.
GRACE_SECONDS=5

prepare() { create aspen log create events; }

write() { aspen log append events "$SAMPLE"; }

check() { aspen log tail events --from 0 --end; }

follow() { aspen log tail events --from 0; }
