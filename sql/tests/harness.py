"""Real nodes and a real PostgreSQL on loopback, for the tests of SQL."""

import glob
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from contextlib import contextmanager
from pathlib import Path

import psycopg

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "crates/testing"))
import nodes
from nodes import PROGRAMS, eventually, free_port

ENDLESS = "WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t) SELECT max(n) FROM t"


class Nodes(nodes.Nodes):
    """Nodes that answer queries."""

    program = "aspen"

    def engines(self, number):
        """The process ids of a node's engines."""
        return subprocess.run(["pgrep", "-P", str(self.nodes[number].pid), "net-sql"], capture_output=True).stdout.split()

    def sql(self, *words, **options):
        answer = self.json("sql", *words, **options)
        return [tuple(row[column["name"]] for column in answer["columns"]) for row in answer["rows"]]

    def count_of(self, metric, query):
        """The sum of a counter of EXPLAIN ANALYZE."""
        [(_, plan)] = self.sql(f"EXPLAIN ANALYZE {query}")
        counts = re.findall(rf"{metric}=([\d.]+) ?([KM]?)", plan)
        assert counts, plan
        return round(sum(float(count) * {"": 1, "K": 1e3, "M": 1e6}[unit] for count, unit in counts))

    def append(self, log, events):
        self.cli("log", "append", log, input="".join(f"{event}\n" for event in events))


class Mesh(Nodes):
    def form(self):
        self.first = None
        for number in range(self.count):
            self.start(number)
        eventually(lambda: len(self.sql("SELECT * FROM nodes")) == self.count)

    def start(self, number):
        words = ["aspen", "mesh", "start", "--no-lan", "--listen", "127.0.0.1:0", "--machine", f"m{number}"]
        if number:
            words += ["--identity", f"n{number}", "--join", self.first]
        address = self.launch(number, words, r"\w+@127\S+")
        self.first = self.first or address


class Cluster(Nodes):
    """A cluster with tokens and TLS."""

    def form(self):
        self.ports = [free_port() for _ in range(self.count)]
        for number, port in enumerate(self.ports):
            flags = ["--data-dir", f"n{number}", "--host", "127.0.0.1", "--machine", f"m{number}", "--sql-port", port]
            flags += ["--bind-port", free_port(), "--http-port", free_port()]
            if number == 0:
                login = self.launch(number, ["aspen", "init", *flags], r"aspen-login-\S+")
                self.cli("login", login, "--no-git")
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.launch(number, ["aspen", "join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: self.sql("SELECT count(*) FROM members WHERE is_voter") == [(self.count,)])
        authority = self.home / "ca.pem"
        authority.write_text(self.cli("cluster", "authority"))
        self.env |= {"PGHOST": "127.0.0.1", "PGPORT": str(self.ports[0]), "PGUSER": "ann", "PGDATABASE": "aspen"}
        self.env |= {"PGSSLMODE": "verify-full", "PGSSLROOTCERT": str(authority), "PGPASSWORD": self.token("sql", "admin")}

    def start(self, number):
        self.launch(number, ["aspen", "start", "--config", f"n{number}/node.toml", "--data-dir", f"n{number}"], "serving")

    def token(self, name, *rights):
        return self.cli("-q", "token", "create", name, *(f"--capability={right}" for right in rights)).strip()

    def connect(self, number=0, **options):
        known = {name: self.env[f"PG{name.upper()}"] for name in ["host", "user", "password", "sslmode", "sslrootcert"]}
        return psycopg.connect(**known | {"port": self.ports[number], "autocommit": True} | options)

    def load(self, values):
        self.cli("--timeout", "10m", "kv", "import", "-", input="".join(f"{key}={value}\n" for key, value in values.items()))


class Case(unittest.TestCase):
    """Tests that share their nodes."""

    kind, count = Cluster, 1

    @classmethod
    def setUpClass(cls):
        cls.it = cls.enterClassContext(cls.kind(cls.count))

    def assert_as_postgresql(self, queries):
        """Each query has its parameters. They and the results travel as text, and in binary."""
        with postgres() as peer, self.it.connect() as own:
            for rest, *values in queries:
                expected = peer.execute(f"SELECT {rest}", values).fetchall()
                for form in "tb":
                    with self.subTest(rest, values=values, form=form):
                        query = f"SELECT {rest}".replace("%s", f"%{form}")
                        self.assertEqual(own.execute(query, values, binary=form == "b").fetchall(), expected)

    def assert_refused(self, reason, queries):
        with self.it.connect() as own:
            for rest, *values in queries:
                with self.subTest(rest), self.assertRaisesRegex(psycopg.Error, reason):
                    own.execute(f"SELECT {rest}", values)


@contextmanager
def postgres():
    """A connection to a new PostgreSQL with TLS, which sorts text by its bytes."""
    programs, port = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1], free_port()
    user = "postgres" if os.getuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)

        def run(*words):
            subprocess.run(words, user=user, cwd=folder, env=os.environ | {"HOME": folder}, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

        run(f"{programs}/initdb", "-D", folder, "-U", "ann", "--locale=C", "--encoding=UTF8", "--no-sync")
        run("openssl", "req", "-x509", "-nodes", "-subj", "/CN=localhost", "-keyout", "server.key", "-out", "server.crt")
        run(f"{programs}/pg_ctl", "-D", folder, "-o", f"-h 127.0.0.1 -p {port} -k {folder} -c ssl=on", "start")
        try:
            with psycopg.connect(host="127.0.0.1", port=port, user="ann", dbname="postgres", autocommit=True) as peer:
                yield peer
        finally:
            run(f"{programs}/pg_ctl", "-D", folder, "-m", "immediate", "stop")


def copy_keys(peer, values):
    peer.execute("CREATE TABLE kv (key text PRIMARY KEY, value jsonb)")
    with peer.cursor().copy("COPY kv FROM STDIN") as copy:
        for row in values.items():
            copy.write_row(row)
    peer.execute("VACUUM ANALYZE kv")
