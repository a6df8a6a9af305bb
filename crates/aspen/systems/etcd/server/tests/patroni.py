"""The test that the script `patroni` prepares: patroni.py FOLDER PORT.

FOLDER has Patroni in `patroni` and three aspen nodes in `store`, whose etcd listeners have PORT and the two ports after it.
"""

import glob
import json
import os
import pwd
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request

import psycopg

FOLDER, STORE = sys.argv[1], int(sys.argv[2])
PROGRAMS = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1]
CLUSTER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "cluster")


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Database:
    """PostgreSQL under the care of its own Patroni."""

    def __init__(self, name):
        self.name, self.port, self.api = name, free_port(), free_port()
        self.folder = f"{FOLDER}/{name}"
        os.mkdir(self.folder)
        with open(f"{self.folder}/patroni.json", "w", encoding="utf-8") as file:
            json.dump(self.settings(), file)
        shutil.chown(self.folder, "postgres", "postgres")
        self.start()

    def settings(self):
        users = {"superuser": "postgres", "replication": "replicator", "rewind": "rewinder"}
        # A commit is acknowledged once a replica has it, so that no kill loses one.
        shared = {"ttl": 20, "loop_wait": 2, "retry_timeout": 5, "synchronous_mode": True}
        shared["postgresql"] = {"use_pg_rewind": True, "parameters": {"wal_log_hints": "on"}}
        return {
            "scope": "test",
            "name": self.name,
            "restapi": {"listen": f"127.0.0.1:{self.api}", "connect_address": f"127.0.0.1:{self.api}"},
            "etcd3": {"hosts": [f"127.0.0.1:{STORE + n}" for n in range(3)]},
            "bootstrap": {"dcs": shared, "initdb": ["data-checksums", {"encoding": "UTF8"}]},
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "connect_address": f"127.0.0.1:{self.port}",
                "data_dir": f"{self.folder}/data",
                "bin_dir": PROGRAMS,
                "pgpass": f"{self.folder}/pgpass",
                "parameters": {"unix_socket_directories": self.folder, "shared_buffers": "16MB"},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "authentication": {role: {"username": user, "password": "x"} for role, user in users.items()},
            },
        }

    def start(self):
        command = [f"{FOLDER}/patroni/bin/patroni", f"{self.folder}/patroni.json"]
        user = pwd.getpwnam("postgres")
        with open(f"{self.folder}/log", "ab") as log:
            self.process = subprocess.Popen(
                command, user=user.pw_uid, group=user.pw_gid, extra_groups=[], cwd=self.folder,
                env={"PATH": f"{PROGRAMS}:/usr/bin:/bin", "LANG": "C.UTF-8"}, stdout=log, stderr=log,
            )

    def kill(self):
        """Ends Patroni and PostgreSQL as a loss of power would."""
        self.process.kill()
        self.process.wait()
        try:
            with open(f"{self.folder}/data/postmaster.pid", encoding="utf-8") as file:
                os.kill(int(file.readline()), signal.SIGKILL)
        except (FileNotFoundError, ProcessLookupError):
            pass

    def state(self):
        """The role if it is at work: primary, standby (a replica that has every acknowledged row) or replica."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.api}/patroni", timeout=2) as answer:
                found = json.load(answer)
        except OSError:
            return None
        if found.get("role") in ("primary", "master") and found.get("state") == "running":
            return "primary"
        if found.get("replication_state") != "streaming":
            return None
        return "standby" if found.get("sync_standby") else "replica"


class Writer(threading.Thread):
    """Inserts numbers, and notes which ones the database has acknowledged."""

    def __init__(self, databases):
        super().__init__(daemon=True)
        ports = ",".join(str(database.port) for database in databases)
        hosts = ",".join(["127.0.0.1"] * len(databases))
        self.place = f"host={hosts} port={ports} user=postgres dbname=postgres connect_timeout=2"
        self.place += " target_session_attrs=read-write"
        self.acknowledged = []

    def run(self):
        number = 0
        while True:
            try:
                with psycopg.connect(self.place, autocommit=True) as database:
                    while True:
                        number += 1
                        database.execute("insert into numbers values (%s)", (number,))
                        self.acknowledged.append(number)
                        time.sleep(0.01)
            except psycopg.Error:
                time.sleep(0.1)

    def goes_on(self):
        before = len(self.acknowledged)
        until("further rows", lambda: len(self.acknowledged) > before + 50)


def until(what, look, seconds=60):
    end = time.monotonic() + seconds
    while not (seen := look()):
        assert time.monotonic() < end, f"{what}: not within {seconds} s"
        time.sleep(0.2)
    return seen


def main(databases):
    def whole():
        states = [database.state() for database in databases]
        return sorted(map(str, states)) == ["primary", "replica", "standby"] and databases[states.index("primary")]

    primary = until("a primary with two replicas", whole)
    writer = Writer(databases)
    with psycopg.connect(writer.place, autocommit=True) as database:
        database.execute("create table numbers (number int primary key)")
    writer.start()
    writer.goes_on()
    print("three nodes form a cluster: ok", flush=True)

    primary.kill()
    others = [database for database in databases if database is not primary]
    until("a new primary", lambda: "primary" in [database.state() for database in others])
    writer.goes_on()
    primary.start()
    primary = until("the return of the old primary", whole)
    print("the primary is killed: ok", flush=True)

    leader = subprocess.check_output([CLUSTER, "leader", f"{FOLDER}/store"], text=True).strip()
    subprocess.check_call([CLUSTER, "kill", f"{FOLDER}/store", leader])
    # Longer than the primary may go without the store.
    end = time.monotonic() + 25
    while time.monotonic() < end:
        assert primary.state() == "primary", "the primary gave up although the store has a majority"
        writer.goes_on()
    subprocess.check_call([CLUSTER, "start", f"{FOLDER}/store", leader])
    print("the leader of the store is killed: ok", flush=True)

    acknowledged = set(writer.acknowledged)
    with psycopg.connect(writer.place) as database:
        kept = {row[0] for row in database.execute("select number from numbers")}
    assert acknowledged <= kept, f"{len(acknowledged - kept)} acknowledged rows are lost"
    print(f"{len(acknowledged)} acknowledged rows are there: ok", flush=True)


running = [Database(f"db{n}") for n in range(3)]
try:
    main(running)
finally:
    for one in running:
        one.kill()
