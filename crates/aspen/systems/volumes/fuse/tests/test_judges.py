"""Other people's programs on a volume."""

import os
import random
import re
import sqlite3
import sys
from contextlib import closing

from mounts import VolumeCase

# The tests of pjdfstest whose result differs from ext4, with our result. docs/filesystem.md gives the reasons.
DIFFERENCES = {"link::link_count_max": "skipped"}
PJDFSTEST = """
features = { posix_fallocate = {}, rename_ctime = {}, utime_now = {}, utimensat = {} }
settings = { naptime = 0.05, allow_remount = false, expected_failures = [] }
dummy_auth.entries = [["daemon", "daemon"], ["bin", "bin"]]
"""
# Beside reads, writes, mapped reads, mapped writes and truncations, which have the weight 10.
FSX = "weights = { close_open = 1, invalidate = 1, fsync = 1, fdatasync = 1, sendfile = 1, posix_fadvise = 1, copy_file_range = 1 }"
COUNTER = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=300, isolation_level=None)
for _ in range(40):
    db.executescript("BEGIN IMMEDIATE; INSERT INTO rows SELECT count(*), randomblob(3000) FROM rows; COMMIT")
"""


class Judges(VolumeCase):
    seconds = 3 * 3600

    def pjdfstest(self, folder):
        """The result of each test, with its details."""
        settings = self.cluster.folder() / "pjdfstest.toml"
        settings.write_text(PJDFSTEST)
        out = self.sh(folder, f"pjdfstest -c {settings} -p {folder} -s /run {os.environ.get('PJDFSTEST', '')} 2>&1", code=None)
        self.assertIn("Summary", out)
        print(out[out.rindex("Summary"):].strip(), file=sys.stderr)
        found = re.findall(r"^(\S+::\S+) +(ok|skipped|FAILED)$(.*?)(?=^\S+::\S+ +\w+$|^Summary)", out, re.M | re.S)
        self.assertIn(f" {len(found)} total", out)
        return {name: (result, details.strip()) for name, result, details in found}

    def test_pjdfstest_beside_ext4(self):
        disk = self.cluster.folder()
        self.sh("/", f"mkfs.ext4 -q -b 4096 {disk}.image 1G; mount -o loop {disk}.image {disk}")
        self.addCleanup(self.cluster.run, "umount", disk)
        theirs, ours = self.pjdfstest(disk), self.pjdfstest(self.mount("--allow-other", "-o", "suid,dev"))
        self.assertIn(("ok", ""), theirs.values())
        differences = {name: ours[name][0] for name in theirs if ours[name][0] != theirs[name][0]}
        for name, result in differences.items():
            print(f"{name}: {theirs[name][0]} on ext4, {result} on a volume\n\t{ours[name][1]}", file=sys.stderr)
        self.assertEqual(differences, {name: result for name, result in DIFFERENCES.items() if name in theirs})

    def test_fsx(self):
        folder, mount = self.cluster.folder(), self.mount()
        (folder / "fsx.toml").write_text(FSX)
        count, seed = os.environ.get("FSX_OPERATIONS", 100_000), os.environ.get("FSX_SEED", random.getrandbits(32))
        self.assertIn("A-OK", self.sh(folder, f"fsx -f fsx.toml -P . -N {count} -S {seed} {mount}/file 2>&1"))
        self.cluster.run("cmp", mount / "file", self.mount() / "file")

    def test_git(self):
        self.sh(self.mount(), f"git clone -q file://{self.repository()} clone; git -C clone gc -q")
        self.assertEqual(self.sh(self.mount() / "clone", "git fsck --full --strict; rm .git/index; git reset -q; git status -s"), "")

    def test_rsync(self):
        source = self.repository()
        self.sh(source, "rm -rf .git; ln packaging/deb hard; chown daemon:bin hard; mkfifo pipe; truncate -s 5M sparse")
        os.setxattr(source / "hard", "user.colour", b"red")
        self.sh(self.mount(), f"rsync -aHXS {source}/ copy")
        self.assertEqual(self.sh(self.mount(), f"rsync -aHXcni --delete {source}/ copy; rm -r copy; ls -A"), "")

    def test_sqlite_from_two_mounts_at_once(self):
        files = [self.mount() / "db", self.mount() / "db"]
        with closing(sqlite3.connect(files[0])) as db:
            db.execute("CREATE TABLE rows (number UNIQUE, filler)")
            writers = [self.spawn(sys.executable, "-c", COUNTER, file) for file in files]
            self.assertEqual([writer.wait() for writer in writers], [0, 0])
            self.assertEqual(db.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
            self.assertEqual(db.execute("SELECT count(*), max(number) FROM rows").fetchall(), [(80, 79)])
