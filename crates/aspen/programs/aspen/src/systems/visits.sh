# Visits: each round counts one visit of a new page.
RIGHTS="repo-write:"

add() { http -X POST -H "Authorization: Bearer $ASPEN_TOKEN" "http://$HTTP/visits/$SAMPLE/$1"; }

write() { add 1; }

check() { add 0 | sed "s/^$RECEIPT$/$SAMPLE\n/"; }
