"""No query harms a node, and no token reads more than elsewhere."""

import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import psycopg
from harness import ENDLESS, Case, eventually


class Safety(Case):
    def tearDown(self):
        self.it.cli("kv", "set", "alive", "yes")
        eventually(lambda: not self.it.engines(0))

    def test_no_statement_writes_or_reaches_a_file(self):
        file = self.it.home / "file.csv"
        file.write_text("a\n1\n")
        statements = [
            f"COPY kv TO '{file}'", f"EXPLAIN ANALYZE COPY kv TO '{file}'", f"SELECT * FROM '{file}'",
            f"CREATE EXTERNAL TABLE t STORED AS CSV LOCATION '{file}'", "SELECT * FROM 'http://127.0.0.1:1/a.csv'",
            "SET datafusion.runtime.memory_limit = '100G'", "SELECT 1 INTO t", "DROP TABLE kv", "DELETE FROM kv",
            "WITH a AS (SELECT 1) INSERT INTO kv (key) VALUES ('a')", f"COPY '{file}' TO STDOUT",
            "COPY kv TO PROGRAM 'true'", "DECLARE c CURSOR FOR WITH a AS (SELECT 1) INSERT INTO kv (key) VALUES ('a')",
        ]
        with self.it.connect() as own:
            for statement in statements:
                for prepare in (False, True):
                    with self.subTest(statement), self.assertRaises(psycopg.DatabaseError):
                        own.execute(statement, prepare=prepare)
            own.execute("SELECT * FROM kv")
        self.assertEqual(file.read_text(), "a\n1\n")

    def test_memory_is_limited(self):
        self.it.cli("sql", "SELECT repeat('x', 10000000000)", code=1)
        self.assertIn("MiB", self.it.cli("sql", "SELECT repeat('x', 2000000000)", code=1))
        with self.it.connect() as own, self.assertRaisesRegex(psycopg.OperationalError, "MiB"):
            own.execute("SELECT repeat('x', 2000000000)")

    def test_many_scans_of_large_values_take_little_memory_of_the_node(self):
        def peak_mib():
            return int(Path(f"/proc/{self.it.nodes[0].pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10

        self.it.load({f"v/{n}": "x" * 1_000_000 for n in range(8)})
        scans = " UNION ALL ".join(f"SELECT key FROM kv WHERE key LIKE 'v/%' AND octet_length(value) > {n}" for n in range(12))
        token, before = self.it.token("wide", "read:v/"), peak_mib()
        with ThreadPoolExecutor(15) as threads:
            answers = threads.map(lambda _: len(self.it.sql(scans, "--timeout=5m", ASPEN_TOKEN=token)), range(15))
            self.assertEqual(set(answers), {96})
        self.assertLess(peak_mib() - before, 200)

    def test_time_is_limited(self):
        self.assertIn("longer than 1s", self.it.cli("--timeout", "1s", "sql", ENDLESS, code=7))
        with self.it.connect(options="-c statement_timeout=1s") as own:
            for query in [ENDLESS, "SELECT sum(value) FROM generate_series(1, 1000000000000)"]:
                self.assertRaises(psycopg.errors.QueryCanceled, own.execute, query)

    def test_a_cancel_ends_the_query_even_within_a_function(self):
        for query, survives in [(ENDLESS, True), ("SELECT levenshtein(repeat('a', 900000), repeat('b', 900000))", False)]:
            with self.it.connect() as own, ThreadPoolExecutor() as threads:
                running = threads.submit(own.execute, query)
                eventually(lambda: running.done() or own.cancel())
                self.assertIn("cancelled", str(running.exception()))
                self.assertEqual(own.closed, not survives)

    def test_an_engine_ends_with_its_command(self):
        for how in (signal.SIGINT, signal.SIGKILL):
            command = self.it.spawn("aspen", "--timeout", "1h", "sql", ENDLESS, stderr=subprocess.DEVNULL)
            eventually(lambda: self.it.engines(0))
            command.send_signal(how)
            eventually(lambda: not self.it.engines(0))

    def test_the_port_needs_tls_and_a_token_that_lasts(self):
        self.assertRaisesRegex(psycopg.OperationalError, "needs TLS", self.it.connect, sslmode="disable")
        self.assertRaisesRegex(psycopg.OperationalError, "token", self.it.connect, password="guess")
        token = self.it.token("short", "read:")
        with self.it.connect(password=token) as own:
            self.it.cli("token", "revoke", "short", "--yes")
            self.assertRaisesRegex(psycopg.OperationalError, "revoked", own.execute, ENDLESS)
        self.assertRaisesRegex(psycopg.OperationalError, "revoked", self.it.connect, password=token)

    def test_a_team_leaves_engines_for_others(self):
        token = self.it.token("greedy", "read:")
        with ExitStack() as held:
            for _ in range(16):
                held.enter_context(self.it.connect(password=token))
            self.assertRaisesRegex(psycopg.OperationalError, "too many", self.it.connect, password=token)
            self.it.connect(password=self.it.token("modest", "read:")).close()

    def test_rows_follow_the_token(self):
        for team in "ab":
            self.it.cli("kv", "set", f"{team}/k", '{"f":1}')
            self.it.cli("job", "submit", f"{team}.mail")
            self.it.append(f"{team}/log", [1])
        self.it.cli("sql", "index", "create", "f", "--field", "f")
        token = self.it.token("a", "read:a/", "write:b/", "read:_", "job:a.", "log-read:a/", "log-read:s")
        for query, only in [
            ("key FROM kv", "a/k"), ("key FROM kv WHERE value->>'f' = '1'", "a/k"), ("key FROM kv_history", "a/k"),
            ("type FROM jobs", "a.mail"), ("name FROM logs", "a/log"), ("log FROM log('*')", "a/log"),
        ]:
            self.assertEqual(self.it.sql(f"SELECT {query}", ASPEN_TOKEN=token), [(only,)])
        for table, code in [("audit", 3), ("blobs", 3), ("issued_tokens", 3), ("log('B/log')", 5), ("log('sys/notes')", 5)]:
            self.it.cli("sql", f"SELECT * FROM {table}", code=code, ASPEN_TOKEN=token)
        self.assertEqual(self.it.sql("SELECT key FROM kv WHERE starts_with(key, '_')"), [])

    def test_a_viewer_reads_jobs_and_no_protected_keys(self):
        for key in ["kube/open", "kube/secrets/a"]:
            self.it.cli("kv", "set", key, "x")
        self.it.cli("kv", "protect", "kube/secrets/")
        self.it.cli("job", "submit", "report")
        token = self.it.token("dashboard", "role:viewer")
        for table in ["kv", "kv_history"]:
            self.assertEqual(self.it.sql(f"SELECT key FROM {table} WHERE key LIKE 'kube%'", ASPEN_TOKEN=token), [("kube/open",)])
        self.assertIn(("report",), self.it.sql("SELECT type FROM jobs", ASPEN_TOKEN=token))
