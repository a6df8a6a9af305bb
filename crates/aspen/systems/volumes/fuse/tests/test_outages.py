"""Programs wait through an outage. OUTAGE_SECONDS makes the outage last at least this long."""

import os
import sqlite3
import subprocess
import sys
import time
from contextlib import closing

from mounts import Mount, VolumeCase
from nodes import eventually

# Runs a step with rising numbers until its input ends, and prints their count. Each step fails or shows if it applies twice.
LOOP = """
import fcntl, itertools, os, select, sqlite3, sys
os.chdir(sys.argv[1])
exec(sys.argv[2])
for n in itertools.count(1):
    exec(sys.argv[3])
    if n == 3:
        print("running", flush=True)
    if n >= 3 and select.select([sys.stdin], [], [], 0)[0]:
        break
print(n)
"""
STEPS = {
    "sqlite": (
        "db = sqlite3.connect('db', isolation_level=None); db.execute('CREATE TABLE rows (number UNIQUE, filler)')",
        "db.execute('INSERT INTO rows VALUES (?, randomblob(40000))', [n])",
    ),
    "names": ("", "os.mkdir('a'); os.rename('a', 'b'); os.rmdir('b')"),
    "appends": ("log = os.open('log', os.O_CREAT | os.O_WRONLY | os.O_APPEND | os.O_SYNC)", "os.write(log, b'%d ' % n)"),
}
# Appends numbers, and repeats each fsync that times out.
RETRY = """
os.write(log, b'%d ' % n)
while True:
    try:
        os.fsync(log)
        break
    except OSError:
        open(sys.argv[4], 'w').close()
"""


class Outages(VolumeCase):
    def loop(self, folder, *words):
        process = self.spawn(sys.executable, "-c", LOOP, folder, *words, stderr=subprocess.STDOUT)
        self.assertEqual(process.stdout.readline(), "running\n")
        return process

    def finish(self, process):
        out = process.communicate()[0]
        self.assertEqual(process.returncode, 0, out)
        return int(out)

    def without_followers(self):
        """The leader keeps the changes under way in its log, and applies them after their requests have failed."""
        return self.cluster.without(*{0, 1, 2} - {self.cluster.leader()})

    def assert_numbers(self, path, count):
        self.assertEqual(list(map(int, path.read_text().split())), list(range(1, count + 1)))

    def test_programs_wait_and_each_change_applies_once(self):
        mount, limited = self.mount(), self.mount("--timeout", "1h")
        keys = Mount(self.cluster, f"keys:{self.name}/")
        self.addCleanup(keys.close)
        loops = {name: self.loop(mount, *step) for name, step in STEPS.items()}
        with self.without_followers():
            end = time.monotonic() + int(os.environ.get("OUTAGE_SECONDS", 0))
            # The mount logs this after 30 s without an answer.
            eventually(lambda: "cannot reach" in mount.log.read_text())
            late = [self.spawn("bash", "-c", f"exec tee {it}/{name} <<< late") for it, name in [(mount, "x"), (limited, "y"), (keys, "z")]]
            for process in late:
                self.await_blocked(process)
            self.interrupt("mkdir", mount / "interrupted")
            eventually(lambda: time.monotonic() > end, seconds=self.seconds)
        counts = {name: self.finish(process) for name, process in loops.items()}
        self.assertEqual([process.wait() for process in late], [0] * 3)
        other = self.mount()
        self.assertEqual([path.read_text() for path in (other / "x", other / "y", keys / "z")], ["late\n"] * 3)
        self.assert_numbers(other / "log", counts["appends"])
        with closing(sqlite3.connect(other / "db")) as db:
            self.assertEqual(db.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
            self.assertEqual(db.execute("SELECT count(*) FROM rows").fetchall(), [(counts["sqlite"],)])

    def test_an_append_applies_once_after_a_timeout(self):
        mount, failed = self.mount("--timeout", "10s"), self.cluster.folder() / "failed"
        writer = self.loop(mount, "log = os.open('log', os.O_CREAT | os.O_WRONLY | os.O_APPEND)", RETRY, failed)
        with self.without_followers():
            eventually(failed.exists)
        count = self.finish(writer)
        self.assert_numbers(self.mount() / "log", count)

    def test_sigterm_ends_a_mount_whose_writes_wait(self):
        mount = self.mount()
        writer = self.loop(mount, *STEPS["appends"])
        with self.without_followers():
            self.await_blocked(writer)
            mount.close()
            self.assertNotEqual(writer.wait(120), 0)
        self.assertRegex(mount.log.read_text(), "are lost|are discarded")
