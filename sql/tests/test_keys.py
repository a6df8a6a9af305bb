"""Ranges and indexes change the cost of a query, and never its rows."""

import json
import os
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from subprocess import DEVNULL

from harness import Case, eventually

FIELDS = ['"a"', '"ab"', '"\\u0061"', '"5"', "5", "5.0", "-0.0", "1e1", "7.5", "true", "null", "[5]", f'"{"a" * 200}"']
TEXTS = ["", "a", "ab", "5", "5.0", "1e1", "true", "[5]", "a" * 200]


@contextmanager
def meanwhile(step):
    """Repeats a step in a thread. Yields the list of its results."""
    results, ends = [], []

    def repeat():
        while not ends:
            results.append(step())

    with ThreadPoolExecutor() as threads:
        running = threads.submit(repeat)
        try:
            yield results
        finally:
            ends.append(True)
            running.result()


class Keys(Case):
    count = 3

    def setUp(self):
        self.random = random.Random(os.environ.get("SEED", "1"))

    def key(self):
        return "r/" + "".join(self.random.choices("ab_%é\\", k=self.random.randint(0, 3)))

    def value(self):
        form = self.random.choice(['{"f":F}'] * 5 + [' {"g":1,"f":F}', '{"f":F,"f":1}', '{"f":F,', "{}", "F"])
        return form.replace("F", self.random.choice(FIELDS))

    def condition(self, depth):
        pick = self.random.choice
        if depth:
            return f"{pick(['', '', '', 'NOT'])} ({self.condition(depth - 1)} {pick(['AND', 'OR'])} {self.condition(depth - 1)})"
        operand, literal = pick([
            ("key", lambda: f"'{self.key()}'"),
            ("(value->>'f')", lambda: f"'{pick(TEXTS)}'"),
            (f"try_cast(value->>'f' AS {pick(['float', 'int', 'bigint'])})", lambda: pick([0, 5, 7, 7.5, 10])),
            ("mod_revision", lambda: pick(self.revisions)),
        ])
        forms = [f"{operand} {sign} {literal()}" for sign in ["=", "<", "<=", ">", ">=", "<>"]]
        forms += [f"{literal()} < {operand}", f"{operand} BETWEEN {literal()} AND {literal()}"]
        forms += [f"{operand} IN ({', '.join(str(literal()) for _ in range(5))})", f"key LIKE '{self.key()}%'"]
        return pick(forms)

    def test_random_queries_give_equal_rows_in_every_way(self):
        self.it.cli("sql", "index", "create", "f", "--prefix", "r/", "--field", "f")
        self.it.cli("sql", "index", "create", "written", "--prefix", "r/", "--column", "mod_revision")
        ways = enumerate(["enable_pushdown=off", "enable_indexscan=off", "enable_indexscan=on"])
        ways = [self.enterContext(self.it.connect(number, options=f"-c {way}")) for number, way in ways]
        indexed = 0
        for turn in range(300):
            if turn % 20 == 0:
                self.it.load({self.key(): self.value() for _ in range(60)})
                self.it.cli("kv", "rm", self.key(), code=None)
                self.revisions = [revision for (revision,) in ways[0].execute("SELECT DISTINCT mod_revision FROM kv")]
            query = f"SELECT key, value FROM kv WHERE key LIKE 'r/%' AND {self.condition(turn % 3)} ORDER BY 1"
            plain, *others = [way.execute(query).fetchall() for way in ways]
            self.assertEqual(others, [plain, plain], query)
            indexed += "Read kv: index" in str(ways[2].execute(f"EXPLAIN {query}").fetchall())
        self.assertGreater(indexed, 50)

    def test_conditions_read_only_their_rows(self):
        self.it.load({f"c/{n:03}": json.dumps({"n": n}) for n in range(500)})
        self.it.cli("kv", "set", "c/ends", "1", "--ttl", "1h")
        self.it.cli("kv", "set", "c/leased", "1", "--lease", self.it.json("kv", "lease", "grant", "5h")["lease_id"])
        for name, flag in [("n", "--field"), ("expires_at", "--column"), ("lease_id", "--column")]:
            self.it.cli("sql", "index", "create", name, "--prefix", "c/", flag, name)
        for rest, rows in [
            ("kv WHERE key = 'c/001'", 1), ("kv WHERE key LIKE 'c/01%'", 10), ("kv WHERE key = 'c/001' OR key LIKE 'c/02%'", 11),
            ("kv WHERE key IN ('c/001', 'c/101', 'c/201', 'c/301', 'x')", 4), ("indexes WHERE name = 'n'", 1),
            ("kv a JOIN kv b ON a.key = b.key WHERE a.key = 'c/001'", 2), ("kv WHERE key LIKE 'c/%' AND value->>'n' = '7'", 1),
            ("kv WHERE key LIKE 'c/%' AND (value->>'n')::int BETWEEN 5 AND 9", 5), ("kv_history WHERE key = 'c/001'", 1),
            ("kv WHERE key LIKE 'c/%' AND expires_at < now() + interval '2 hours'", 1),
            ("kv WHERE key LIKE 'c/%' AND lease_id IS NOT NULL", 1),
        ]:
            with self.subTest(rest):
                self.assertEqual(self.it.count_of("rows_read", f"SELECT * FROM {rest}"), rows)

    def test_a_sum_stays_constant_during_transfers(self):
        accounts = {f"bank/{n:04}": 100 for n in range(2000)}
        self.it.load({key: '{"sum":100}' for key in accounts})
        self.it.cli("sql", "index", "create", "sum", "--prefix", "bank/", "--field", "sum")

        def transfer():
            pair = self.random.sample(sorted(accounts), 2)
            accounts.update({key: accounts[key] + amount for key, amount in zip(pair, [7, -7])})
            self.it.cli("kv", "batch-write", *(f'{key}={{"sum":{accounts[key]}}}' for key in pair))

        part = "SELECT (value->>'sum')::int AS s FROM kv WHERE key LIKE 'bank/%' AND (value->>'sum')::int"
        query = f"SELECT sum(s) FROM ({part} > 101 UNION ALL {part} + 0 <= 101)"
        with meanwhile(transfer) as done, self.it.connect(1) as own:
            eventually(lambda: self.assertEqual(own.execute(query).fetchone(), (200_000,)) or len(done) > 100)

    def test_an_index_is_built_during_writes_and_the_death_of_the_leader(self):
        self.it.load({f"big/{n}": json.dumps({"g": n % 100}) for n in range(20_000)})
        [(leader,)] = self.it.sql("SELECT right(machine, 1)::int FROM members WHERE is_leader")
        with meanwhile(lambda: self.it.cli("kv", "set", f"big/{self.random.randrange(20_000)}", '{"g":7}')):
            self.it.spawn("aspen", "-q", "sql", "index", "create", "g", "--prefix", "big/", "--field", "g", stdout=DEVNULL)
            eventually(lambda: "big/" in self.it.cli("sql", "index", "ls"))
            self.it.kill(leader)
            self.it.start(leader)
            self.it.cli("sql", "index", "create", "g", "--prefix", "big/", "--field", "g")
        query = "SELECT key FROM kv WHERE key LIKE 'big/%' AND value->>'g' = '7' ORDER BY 1"
        for number in range(3):
            with self.it.connect(number) as own:
                eventually(lambda: "index g" in str(own.execute(f"EXPLAIN {query}").fetchall()))
                found = own.execute(query).fetchall()
                own.execute("SET enable_indexscan = off")
                self.assertEqual(found, own.execute(query).fetchall())

    def test_the_history_begins_at_a_compaction_and_says_so(self):
        for value in "abc":
            self.it.cli("kv", "set", "old", value)
        [(revision,)] = self.it.sql("SELECT revision FROM kv_history WHERE key = 'old' AND value = 'b'")
        self.it.cli("kv", "compact", revision, "--yes")
        answer = self.it.json("sql", "SELECT value FROM kv_history WHERE key = 'old' AND value <> 'b'")
        self.assertEqual(answer["rows"], [{"value": "c"}])
        self.assertIn("compacted", answer["warnings"][0])

    def test_random_queries_over_logs_give_equal_rows_with_and_without_splitting(self):
        pick = self.random.choice
        for log in "abcabc":
            self.it.append(f"s/{log}", (json.dumps({"c": pick([None, *range(9)]), "g": pick("xyz")}) for _ in range(300)))
        whole, split = (self.enterContext(self.it.connect(options=f"-c enable_pushdown={way}")) for way in ["off", "on"])
        times, c = [time for (time,) in self.it.sql("SELECT DISTINCT time FROM log('s/*')")], "(value->>'c')::int"
        for _ in range(80):
            sign = pick(["=", "<", ">", "<=", ">="])
            conditions = [f"{c} {sign} 4", f"seq {sign} {pick([0, 299, 300, 700])}", f"time {sign} '{pick(times)}'"]
            conditions += [f"log {sign} 's/b'", f"{c} {sign} (SELECT avg({c}) FROM log('s/a'))"]
            rows = f"log('s/*') WHERE {pick(conditions)} {pick(['AND', 'OR'])} {pick(conditions)}"
            totals = [f"{name}({c})" for name in ["sum", "avg", "min", "median", "count"]]
            totals += ["count(*)", f"count(DISTINCT {c})", f"sum(seq) FILTER (WHERE {c} > 2)", "array_agg(seq ORDER BY seq)"]
            totals, group = ", ".join(self.random.sample(totals, 2)), pick(["log", "value->>'g'", "date_trunc('second', time)"])
            query = pick([
                f"SELECT {totals} FROM {rows}", f"SELECT {group}, {totals} FROM {rows} GROUP BY 1 ORDER BY 1",
                f"SELECT log, {totals} FROM {rows} GROUP BY ROLLUP (log) ORDER BY 1",
                f"SELECT DISTINCT {group} FROM {rows} ORDER BY 1 LIMIT 2",
                f"SELECT {c}, log, seq FROM {rows} ORDER BY 1 DESC, 2, 3 LIMIT 7 OFFSET 2",
                f"SELECT seq, log FROM {rows} ORDER BY {pick(['', 'time DESC,', 'log,'])} seq {pick(['DESC', 'DESC', 'ASC'])}, log LIMIT 5",
                f"SELECT log, max(seq), max(time) FROM {rows} GROUP BY log ORDER BY log",
            ])
            with self.subTest(query):
                self.assertEqual(split.execute(query).fetchall(), whole.execute(query).fetchall())
