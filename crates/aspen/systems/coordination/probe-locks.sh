# Locks: each round acquires a lock, which must keep its holder.
RIGHTS="full:locks/"

prepare() { aspen lock acquire locks/taken --holder first --ttl 1h --try || [ $? = 1 ]; }

write() { aspen lock acquire "locks/$SAMPLE" --holder "$SAMPLE" --ttl 1h; }

check() { aspen lock show "locks/$SAMPLE" | sed '/^holder/!d'; }

follow() {
    aspen lock acquire locks/taken &
    # No command shows who waits for a lock.
    sleep 1 && echo waiting
    wait $!
}
