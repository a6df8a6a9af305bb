# Logs: each round appends an event, which must be there once.
RIGHTS="log-read:events log-write:events"
# Members check the token of a client of logs again after two minutes.
GRACE_SECONDS=120

prepare() { create aspen-cli log create events; }

write() { aspen-cli log append events "$SAMPLE"; }

check() { aspen-cli log tail events --from 0 --end; }

follow() { aspen-cli log tail events --from 0; }
