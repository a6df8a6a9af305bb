"""Queries over the logs of a mesh, while replicas die and logs shrink."""

import json
import time
from subprocess import PIPE

from harness import HERE, Case, Mesh, eventually


class Logs(Case):
    kind, count = Mesh, 3

    def far_log(self, name, replicas):
        """A new log that the first node does not lead, and the number of its leader."""
        for log in (f"{name}/{n}" for n in range(50)):
            self.it.cli("log", "create", log, "--replicas", replicas)
            leaders = "SELECT right(machine, 1)::int FROM logs JOIN nodes ON leader = node WHERE name = $1"
            [(leader,)] = eventually(lambda: self.it.sql(leaders, log))
            if leader:
                return log, leader
        self.fail("the first node leads all logs")

    def kill(self, number):
        self.it.kill(number)
        self.addCleanup(eventually, lambda: len(self.it.sql("SELECT * FROM nodes")) == 3)
        self.addCleanup(self.it.start, number)

    def begin(self, query, *flags):
        return self.it.spawn("aspen", "--timeout", "5m", "sql", "--csv", *flags, query, stdout=PIPE, stderr=PIPE)

    def test_scenario_31_at_between_join_and_window(self):
        self.it.append("orders", (json.dumps({"user": n % 2, "sum": n}) for n in range(10)))
        self.it.append("users", ['{"id":0,"name":"ann"}', '{"id":1,"name":"ben"}'])
        join = "log('orders') o JOIN log('users') u ON o.value->>'user' = u.value->>'id'"
        for query, rows in [
            ("value->>'sum' FROM log('orders') WHERE seq = 3", [("3",)]),
            ("count(*) FROM log('orders') WHERE seq BETWEEN 2 AND 5", [(4,)]),
            (f"u.value->>'name', sum((o.value->>'sum')::int) FROM {join} GROUP BY 1 ORDER BY 1", [("ann", 20), ("ben", 25)]),
            ("seq / 5, sum(count(*)) OVER (ORDER BY seq / 5) FROM log('orders') GROUP BY 1 ORDER BY 1", [(0, 5), (1, 10)]),
        ]:
            self.assertEqual(self.it.sql(f"SELECT {query}"), rows)

    def test_only_results_travel_and_only_ranges_are_read(self):
        self.it.append("heat", ['{"c":1.5}'] * 50_000)
        self.it.append("heat", ['{"c":2}'])
        [(last,)] = self.it.sql("SELECT max(time) FROM log('heat')")
        average = "SELECT date_trunc('minute', time), avg((value->>'c')::float) FROM log('heat') GROUP BY 1"
        self.assertLess(self.it.count_of("bytes_moved", average), 20_000)
        for condition in [f"time >= '{last}'", "seq = 7"]:
            self.assertEqual(self.it.count_of("rows_read", f"SELECT * FROM log('heat') WHERE {condition}"), 1)

    def test_the_newest_events_are_read_from_the_end(self):
        self.it.append("newest", range(50_000))
        for rest, rows, most in [
            ("seq FROM # ORDER BY seq DESC LIMIT 10", [(49_999 - n,) for n in range(10)], 10),
            ("value FROM # ORDER BY time DESC, seq DESC LIMIT 1 OFFSET 2", [("49997",)], 3),
            ("max(seq), max(time) > '2020-01-01' FROM #", [(49_999, True)], 1),
            ("log, max(seq) FROM # WHERE seq < 70 GROUP BY log", [("newest", 69)], 100),
            ("seq FROM # WHERE value LIKE '%0' ORDER BY seq DESC LIMIT 2", [(49_990,), (49_980,)], 200),
            ("max(seq) FROM # WHERE value = '3'", [(3,)], 50_000),
            ("max(seq), count(*) FROM #", [(49_999, 50_000)], 50_000),
            ("seq FROM # ORDER BY value DESC LIMIT 1", [(9_999,)], 50_000),
        ]:
            query = f"SELECT {rest}".replace("#", "log('newest')")
            with self.subTest(query):
                self.assertEqual(self.it.sql(query), rows)
                self.assertLessEqual(self.it.count_of("rows_read", query), most)

    def test_replicas_compute_sums_that_do_not_wrap_around(self):
        self.it.append("large", [2**62] * 50_000)
        rest = "SELECT sum((value::bigint - seq * 0)::numeric(38)) FROM log('large')"
        self.assertEqual(self.it.sql(rest), [(str(50_000 * 2**62),)])
        self.assertLess(self.it.count_of("bytes_moved", rest), 20_000)
        for total in ["sum(value::bigint)", "max(value::bigint * 2)"]:
            self.assertIn("has overflowed", self.it.cli("sql", f"SELECT {total} FROM log('large')", code=2))

    def test_another_replica_continues_and_counts_no_event_twice(self):
        (log, leader), count = self.far_log("long", 3), 60_000
        self.it.append(log, ["x" * 300] * count)
        query = self.begin(f"SELECT seq, value FROM log('{log}')")
        # The full pipe holds the query in its first step.
        query.stdout.readline()
        self.it.append(log, ["late"])
        total = self.begin(f"SELECT count(*), sum(seq) FROM log('{log}') WHERE md5(value) <> ''")
        eventually(lambda: self.it.engines(leader))
        self.kill(leader)
        self.assertEqual([int(line.split(",")[0]) for line in query.stdout], list(range(count)))
        self.assertEqual(total.communicate()[0].split()[-1], f"{count + 1},{sum(range(count + 1))}")

    def test_a_reader_that_pauses_gets_all_rows(self):
        self.it.append("paused", ["x" * 500] * 20_000)
        query = self.begin("SELECT seq, value FROM log('paused')")
        query.stdout.readline()
        # Longer than a silent node counts as alive.
        time.sleep(20)
        self.assertEqual((len(query.stdout.readlines()), query.communicate()[1]), (20_000, ""))

    def test_a_trim_meanwhile_is_reported(self):
        self.it.append("trimmed", ["x" * 500] * 60_000)
        queries = [self.begin("SELECT * FROM log('trimmed')", *flags) for flags in [[], ["--partial"]]]
        for query in queries:
            # The names of the columns can come before the query has begun to read the log.
            query.stdout.readline()
            self.assertIn("xxx", query.stdout.readline())
        self.it.cli("log", "trim", "trimmed", "--before", 59_000, "--yes")
        for query, code in zip(queries, [6, 0]):
            self.assertIn("of the log trimmed: they were dropped", query.communicate()[1])
            self.assertEqual(query.returncode, code)

    def test_a_missing_log_fails_the_query_or_is_named(self):
        log, holder = self.far_log("part", 1)
        self.it.cli("log", "create", "part/safe", "--replicas", 3)
        for name in [log, "part/safe"]:
            self.it.append(name, [1])
        self.kill(holder)
        query = "SELECT log FROM log('part/*')"
        self.assertIn(log, self.it.cli("sql", query, code=6))
        answer = self.it.json("sql", "--partial", query)
        self.assertEqual(answer["rows"], [{"log": "part/safe"}])
        self.assertIn(log, str(answer["missing"]))
        self.it.cli("sql", "SELECT * FROM log('typo*')", code=3)

    def test_lineage_lists_the_ancestors_of_forks(self):
        self.it.cli("daemon", "run", HERE / "../../crates/net/compute/daemon/fixtures/counter.wat", "--name", "a", "--input", "clicks")
        for parent, name in ["ab", "bc"]:
            self.it.cli("daemon", "fork", parent, "--name", name)
        rows = self.it.sql("SELECT daemon, depth, ancestor FROM lineage WHERE is_proven ORDER BY 1, 2")
        self.assertEqual(rows, [("b", 1, "a"), ("c", 1, "b"), ("c", 2, "a")])
