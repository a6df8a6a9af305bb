"""Real nodes and a real PostgreSQL on loopback, for the tests of SQL."""

import glob
import json
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
import unittest
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psycopg

HERE = Path(__file__).resolve().parent
PROGRAMS = Path(os.environ["NET_MESH_PROGRAMS"])
ENDLESS = "WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t) SELECT max(n) FROM t"


def eventually(look, seconds=120):
    """The first true result of a function."""
    end = time.monotonic() + seconds
    while not (found := look()):
        assert time.monotonic() < end, "waited in vain"
        time.sleep(0.02)
    return found


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class Nodes(ExitStack):
    """Processes with a home of their own. Subclasses name the command line and its command for queries."""

    def __init__(self, count):
        super().__init__()
        self.count, self.nodes = count, {}
        self.home = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.env = {"HOME": str(self.home), "PATH": f"{PROGRAMS}:{os.environ['PATH']}"}

    def __enter__(self):
        try:
            self.form()
        except BaseException:
            self.close()
            raise
        return self

    def spawn(self, *words, **options):
        process = self.enter_context(subprocess.Popen(map(str, words), env=self.env, cwd=self.home, text=True, **options))
        self.callback(process.kill)
        return process

    def launch(self, number, words, ready):
        """Starts a node, and returns what it prints once it is ready."""
        log = self.home / f"{number}.log"
        with log.open("w") as out:
            node = self.nodes[number] = self.spawn(*words, stdout=out, stderr=out)
        eventually(lambda: re.search(ready, log.read_text()) or node.poll() is not None)
        assert node.poll() is None, log.read_text()
        return re.search(ready, log.read_text())[0]

    def kill(self, number):
        self.nodes[number].kill()
        self.nodes[number].wait()

    def engines(self, number):
        """The process ids of a node's engines."""
        return subprocess.run(["pgrep", "-P", str(self.nodes[number].pid), "net-sql"], capture_output=True).stdout.split()

    def run(self, *words, code=0, input=None, **env):
        """The output of a command, or its error if `code` expects one."""
        done = subprocess.run(map(str, words), env=self.env | env, cwd=self.home, input=input, capture_output=True, text=True)
        assert code in (None, done.returncode), f"{words} ended with {done.returncode}: {done.stdout[-2000:]}{done.stderr}"
        return done.stderr if code else done.stdout

    def cli(self, *words, **options):
        return self.run(self.program, *words, **options)

    def json(self, *words, **options):
        return json.loads(self.cli("--json", *words, **options))

    def sql(self, *words, **options):
        answer = self.json(self.command, *words, **options)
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
    program, command = "net-mesh", "query"

    def form(self):
        self.first = None
        for number in range(self.count):
            self.start(number)
        eventually(lambda: len(self.sql("SELECT * FROM nodes")) == self.count)

    def start(self, number):
        words = ["net-mesh", "node", "start", "--no-lan", "--listen", "127.0.0.1:0", "--machine", f"m{number}"]
        if number:
            words += ["--identity", f"n{number}", "--join", self.first]
        address = self.launch(number, words, r"\w+@127\S+")
        self.first = self.first or address


class Cluster(Nodes):
    """A cluster with tokens and TLS."""

    program, command = "aspen-cli", "sql"

    def form(self):
        self.ports = [free_port() for _ in range(self.count)]
        for number, port in enumerate(self.ports):
            flags = ["--data-dir", f"n{number}", "--host", "127.0.0.1", "--machine", f"m{number}", "--sql-port", port]
            flags += ["--bind-port", free_port(), "--http-port", free_port()]
            if number == 0:
                login = self.launch(number, ["aspen-node", "init", *flags], r"aspen-login-\S+")
                self.cli("login", login, "--no-git")
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.launch(number, ["aspen-node", "join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: self.sql("SELECT count(*) FROM members WHERE is_voter") == [(self.count,)])
        authority = self.home / "ca.pem"
        authority.write_text(self.cli("cluster", "authority"))
        self.env |= {"PGHOST": "127.0.0.1", "PGPORT": str(self.ports[0]), "PGUSER": "ann", "PGDATABASE": "aspen"}
        self.env |= {"PGSSLMODE": "verify-full", "PGSSLROOTCERT": str(authority), "PGPASSWORD": self.token("sql", "admin")}

    def start(self, number):
        self.launch(number, ["aspen-node", "--config", f"n{number}/node.toml", "--data-dir", f"n{number}"], "serving")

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


@contextmanager
def postgres():
    """A connection to a new PostgreSQL with TLS, which sorts text by its bytes."""
    programs, port = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1], free_port()
    user = "postgres" if os.getuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)

        def run(*words):
            subprocess.run(words, user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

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
