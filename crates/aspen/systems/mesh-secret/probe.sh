# A change of the mesh secret that is not finished: the old and the new ticket must both keep working.
RIGHTS="full:mesh-secret/"
# A ticket for guests has no secret.
export ASPEN_TICKET=${MEMBER_TICKET:-}

prepare() {
    aspen --json cluster status | grep -o '[0-9a-f]\{64\}' >members
    [ -e old ] || { aspen cluster ticket >ticket && mv ticket old; }
    # This fails if an earlier attempt has begun the change. An old ticket no longer gets the new one then.
    aspen cluster rotate-secret || true
    aspen --ticket old cluster ticket >ticket || [ $? = 5 ]
    [ ! -s ticket ] && aspen cluster ticket >new
}

# A ticket works only while one of its members is left.
with() {
    ticket=$1 status=$(aspen --json cluster status) || return $(($? == 5 ? 5 : 6))
    shift
    echo "$status" | grep -qFf members || ticket=$ASPEN_TICKET
    aspen --ticket "$ticket" "$@"
}

write() { with old kv set "mesh-secret/$SAMPLE" "$SAMPLE"; }

check() { with new kv get "mesh-secret/$SAMPLE"; }
