# Hooks: each round sets a key, and a hook must submit one job for this event.
RIGHTS="write:hooks/ job:hooked"

prepare() { aspen hook create probe --on 'kv:hooks/*' --job hooked --force; }

write() { aspen kv set "hooks/$SAMPLE" 1; }

# Hooks deliver a moment later, so a missing job means "ask again".
check() { aspen --json job ls --type hooked --limit 1000 | grep -o "hooks/$SAMPLE"; }
