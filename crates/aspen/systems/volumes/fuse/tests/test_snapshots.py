"""Snapshots of a volume, as programs see them in a mount."""

import os
import sqlite3
import sys
from contextlib import closing

from mounts import VolumeCase
from nodes import eventually

# Moves money between accounts until its input ends. A torn copy of the database has another sum.
BANK = """
import random, select, sqlite3, sys
db = sqlite3.connect(sys.argv[1])
db.execute('CREATE TABLE accounts (money, filler)')
db.executemany('INSERT INTO accounts VALUES (100, randomblob(3000))', [()] * 50)
db.commit()
print('running', flush=True)
while not select.select([sys.stdin], [], [], 0)[0]:
    for amount in -7, 7:
        db.execute('UPDATE accounts SET money = money + ? WHERE rowid = ?', [amount, random.randint(1, 50)])
    db.commit()
"""
# All that `cp -a` must bring back, but for the contents.
DESCRIBE = r"find . -mindepth 1 -printf '%p %y %m %U %n %l %T@\n' | sort"


class Snapshots(VolumeCase):
    def setUp(self):
        super().setUp()
        self.top = self.mount()
        self.snapshots = self.top / ".snapshots"

    def snapshot(self, *name):
        return self.snapshots / self.cluster.json("volume", "snapshot", self.name, *name)["name"]

    def names(self, volume=None):
        return [it["name"] for it in self.cluster.json("volume", "snapshot", "ls", volume or self.name)["items"]]

    def test_cp_restores_a_deleted_tree(self):
        source = self.repository()
        (source / "large").write_bytes(os.urandom(9 << 20))
        os.setxattr(source / "large", "user.origin", b"camera")
        self.sh(source, "chmod 4710 large; chown 7 docs; ln large twin; mkfifo pipe")
        self.sh(self.top, f"cp -a {source} tree")
        saved = self.snapshot() / "tree"
        self.assertRegex(saved.parent.name, r"^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ$")
        self.assertNotEqual((saved / "large").stat().st_ino, (self.top / "tree/large").stat().st_ino)
        self.sh(self.top, f"echo changed > tree/large; cp {saved}/large tree/large; cmp tree/large {source}/large")
        self.sh(self.top, f"rm -r tree; cp -a {saved} tree; diff -r --no-dereference -x pipe tree {source}")
        self.assertEqual(self.sh(self.top / "tree", DESCRIBE), self.sh(source, DESCRIBE))
        self.assertEqual(os.getxattr(self.top / "tree/large", "user.origin"), b"camera")
        self.sh(saved, "git fsck --strict; cd docs/design; test $(pwd -P) -ef .; test ../../../.. -ef " + str(self.snapshots))

    def test_hidden_and_read_only(self):
        (self.top / "file").write_text("old")
        self.assertEqual(os.listdir(self.snapshots), [])
        saved = self.snapshot("first")
        file = saved / "file"
        self.assertEqual(self.sh(self.top, "find").split(), [".", "./file"])
        self.assertEqual(os.listdir(self.snapshots), ["first"])
        self.assertFalse((saved / ".snapshots").exists())
        for call, *arguments in [
            (open, file, "r+"), (open, file, "a"), (open, saved / "new", "w"), (os.truncate, file, 0), (os.unlink, file),
            (os.chmod, file, 0), (os.utime, file), (os.setxattr, file, "user.a", b"b"), (os.mkdir, saved / "new"),
            (os.rename, file, self.top / "new"), (os.link, file, self.top / "new"), (os.rename, self.top / "file", file),
            (os.mkdir, self.snapshots / "new"), (os.rmdir, saved), (os.rmdir, self.snapshots),
        ]:
            with self.subTest(call=call, arguments=arguments):
                self.fails("EROFS", call, *arguments)
        self.assertEqual(file.read_text(), "old")

    def test_a_removed_snapshot_is_gone_at_once(self):
        (self.top / "file").write_text("first")
        saved = self.snapshot("s") / "file"
        self.assertEqual(saved.read_text(), "first")
        (self.top / "file").write_text("second")
        self.cli("volume", "snapshot", "rm", self.name, "s", "--yes")
        self.fails("ENOENT", open, saved)
        self.snapshot("s")
        self.assertEqual(saved.read_text(), "second")

    def test_a_busy_database_is_consistent_in_each_snapshot(self):
        bank = self.spawn(sys.executable, "-c", BANK, self.top / "db")
        self.assertEqual(bank.stdout.readline(), "running\n")
        taken = [self.snapshot() for _ in range(15)]
        bank.stdin.close()
        self.assertEqual(bank.wait(120), 0)
        for saved in taken:
            # SQLite must be able to roll back a journal, as after a crash.
            copy = self.cluster.folder()
            self.sh(saved, f"cp db* {copy}")
            with closing(sqlite3.connect(copy / "db")) as db:
                self.assertEqual(db.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
                self.assertEqual(db.execute("SELECT sum(money) FROM accounts").fetchall(), [(5000,)])
        with closing(sqlite3.connect(self.snapshot() / "db")) as db:
            self.assertEqual(db.execute("SELECT count(*) FROM accounts").fetchall(), [(50,)])

    def test_a_schedule_continues_under_a_new_leader(self):
        self.snapshot("manual")
        self.cli("volume", "snapshot", "schedule", "create", self.name, "--every", "10s", "--keep", "2")
        self.addCleanup(self.cli, "volume", "snapshot", "schedule", "rm", self.name, "--every", "10s")
        first = eventually(lambda: self.names()[1:])[0]
        with self.cluster.without(self.cluster.leader()):
            self.cluster.await_writes()
            eventually(lambda: first not in self.names())
        manual, *scheduled = self.names()
        self.assertEqual((manual, len(scheduled)), ("manual", 2))

    def test_writers_read_snapshots_but_cannot_remove_them(self):
        (self.top / "file").write_text("old")
        self.snapshot("s")
        writer = ["--ticket", self.cluster.login(f"volume-write:{self.name}")]
        self.assertEqual((self.mount(*writer) / ".snapshots/s/file").read_text(), "old")
        self.cli(*writer, "volume", "snapshot", "rm", self.name, "s", "--yes", code=5)
        self.cli(*writer, "volume", "snapshot", self.name, code=5)
        outsider = ["--ticket", self.cluster.login("volume-admin:other")]
        self.cli(*outsider, "volume", "get", self.name, ".snapshots/s/file", code=5)

    def test_a_backup_has_the_snapshots(self):
        data = os.urandom(100_000).hex()
        for name in "replaced", "deleted":
            (self.top / name).write_text(name + data)
        self.snapshot("s")
        self.sh(self.top, "echo new > replaced; rm deleted")
        backup, copy = self.cluster.folder(), f"{self.name}-copy"
        self.cli("backup", "create", backup)
        self.cli("volume", "snapshot", "rm", self.name, "s", "--yes")
        self.cli("restore", backup, "--only", f"volume:{self.name}", "--as", copy)
        self.assertEqual(self.names(copy), ["s"])
        for name in "replaced", "deleted":
            self.assertTrue(self.cli("volume", "get", copy, f".snapshots/s/{name}") == name + data)

    def test_blobs_stay_for_as_long_as_a_snapshot_needs_them(self):
        def blobs():
            self.cli("blob", "gc", "--older-than", "0s", "--yes")
            return {it["hash"] for it in self.cluster.json("blob", "ls")["items"]}

        before, data = blobs(), os.urandom(100_000)
        (self.top / "file").write_bytes(data)
        (blob,) = blobs() - before
        saved = self.snapshot("s") / "file"
        (self.top / "file").write_text("replaced")
        self.assertIn(blob, blobs())
        self.assertTrue(saved.read_bytes() == data)
        self.cli("volume", "snapshot", "rm", self.name, "s", "--yes")
        eventually(lambda: blob not in blobs())
