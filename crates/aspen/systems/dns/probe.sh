# DNS: each round sets a record.
RIGHTS="dns-write:"

write() { aspen dns set "$SAMPLE.probe.test" TXT "$SAMPLE"; }

check() { aspen dns resolve "$SAMPLE.probe.test" TXT; }
