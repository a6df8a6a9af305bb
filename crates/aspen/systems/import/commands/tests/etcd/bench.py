"""Copies the keys of one etcd into new clusters of three nodes: with the import, and with `etcdctl make-mirror`."""

import os
import time

from servers import TLS, Cluster, Etcd, Process, bench_row, until

KEYS = int(os.environ.get("BENCH_KEYS", 100_000))
old = Etcd()
old.fill(b"bench/", KEYS, 256)


def rate(copy):
    new = Cluster()
    new.grow()
    begun = time.monotonic()
    copy(new)
    seconds = time.monotonic() - begun
    assert int(new.call("kv/range", key=b"bench/", range_end=b"bench0", count_only=True)["count"]) == KEYS
    new.kill()
    return KEYS / seconds


def ours(new):
    """The time includes the comparison, which make-mirror lacks."""
    new.imports(f"{old.url} {TLS} --allow-lower-revision")


def theirs(new):
    mirror = Process(f"etcdctl --endpoints {old.url} {TLS} make-mirror {TLS.replace('--', '--dest-')} {new.gateway}")
    # It copies in the order of the keys, and never ends.
    until("the last key", lambda: mirror.poll() is not None or new.get(b"bench/%06d" % (KEYS - 1)), 3600, pause=0.5)
    assert mirror.poll() is None, mirror.text()
    mirror.end()


rates = [rate(ours) for _ in range(3)]
base = rate(theirs)
# This shows how much of the difference comes from our etcd port.
other = Etcd()
begun = time.monotonic()
theirs(other)
notes = [["make-mirror into a single etcd", KEYS / (time.monotonic() - begun), "/s"]]
bench_row("etcd-import", "/s", rates, base, "etcdctl make-mirror", 3 * KEYS, notes)
