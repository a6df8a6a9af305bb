"""Measures SQL beside PostgreSQL, both through psycopg and TLS. Each figure is the median of five rounds."""

import json
import statistics
import time
from pathlib import Path

from harness import Cluster, copy_keys, postgres
from nodes import report


def seconds(work):
    def once():
        start = time.perf_counter()
        work()
        return time.perf_counter() - start

    return statistics.median(once() for _ in range(5))


def loopback_bytes():
    return int(Path("/sys/class/net/lo/statistics/tx_bytes").read_text())


def keys():
    values = {f"app/{n:07}": json.dumps({"owner": f"team{n % 10_000}", "host": f"db{n}.example"}) for n in range(1_000_000)}
    some, search = list(values)[::500], "SELECT count(*) FROM kv WHERE key LIKE 'app/%' AND value->>'owner' = 'team7'"
    with Cluster(1) as cluster, cluster.connect() as own, postgres() as peer:
        pairs = list(values.items())
        for start in range(0, len(pairs), 100_000):
            cluster.load(dict(pairs[start : start + 100_000]))
        copy_keys(peer, values)

        def compare(name, count, work):
            assert work(own) == work(peer)
            ours, theirs = (seconds(lambda: work(server)) / count for server in (own, peer))
            report(name, "queries/s", 1 / ours, "PostgreSQL", 1 / theirs)

        one = "SELECT value->>'host' FROM kv WHERE key = %s"
        compare("sql-key", len(some), lambda server: [server.execute(one, [key]).fetchone() for key in some])
        compare("sql-filter", 1, lambda server: server.execute(search).fetchone())
        start = time.perf_counter()
        cluster.cli("sql", "index", "create", "owner", "--prefix", "app/", "--field", "owner")
        print(f"an index on them: {time.perf_counter() - start:.1f} s")
        peer.execute("CREATE INDEX ON kv ((value->>'owner')); ANALYZE kv")
        compare("sql-index", 1, lambda server: server.execute(search).fetchone())


def events():
    query = "SELECT avg((value->>'c')::float), count(*) FROM log('sensors/*')"
    with Cluster(3) as cluster, cluster.connect() as own:
        for log, count in enumerate([3_333_333, 3_333_333, 3_333_334]):
            cluster.cli("log", "create", f"sensors/{log}", "--replicas", 1)
            cluster.append(f"sensors/{log}", (f'{{"c":{n % 400 / 10}}}' for n in range(count)))
        assert own.execute(query).fetchone()[1] == 10_000_000
        [(nodes,)] = cluster.sql("SELECT count(DISTINCT leader) FROM logs WHERE name LIKE 'sensors/%'")
        before, taken = loopback_bytes(), seconds(lambda: own.execute(query))
        print(f"an average over 10,000,000 events on {nodes} nodes: {taken:.2f} s")
        print(f"  all traffic meanwhile: {(loopback_bytes() - before) // 5} bytes")
        print(f"  plans and results: {cluster.count_of('bytes_moved', query)} bytes")
        newest = "SELECT * FROM log('sensors/0') ORDER BY seq DESC LIMIT 10"
        print(f"  rows read for the ten newest events of a log: {cluster.count_of('rows_read', newest)}")
        report("sql-events", "s", taken)


keys()
events()
