# DNS: each round sets a record.
RIGHTS="full:dns:"

write() { aspen dns set "$SAMPLE.probe.test" TXT "$SAMPLE"; }

check() { aspen dns resolve "$SAMPLE.probe.test" TXT; }
