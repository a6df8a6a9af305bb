"""Two mounts of one volume, and faults."""

import errno
import fcntl
import mmap
import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from mounts import VolumeCase, attempt
from nodes import eventually

# Takes a lock, prints the file, and holds the lock until its input ends.
HOLDER = """
import fcntl, sys
file = open(sys.argv[2], "r+")
print("open", flush=True)
getattr(fcntl, sys.argv[1])(file, fcntl.LOCK_EX)
print(file.read(), flush=True)
sys.stdin.read()
"""
TRY = fcntl.LOCK_EX | fcntl.LOCK_NB


def race(*calls):
    """Starts the calls together, and returns their errors in order of their numbers; 0 is success."""
    barrier = threading.Barrier(len(calls))

    def run(call):
        barrier.wait()
        try:
            call()
        except OSError as error:
            return error.errno
        return 0

    with ThreadPoolExecutor(len(calls)) as pool:
        return sorted(pool.map(run, calls))


class TwoMounts(VolumeCase):
    def setUp(self):
        super().setUp()
        self.one, self.two = self.mount(), self.mount()

    def test_close_to_open(self):
        ours, theirs = self.one / "a", self.two / "a"
        self.assertFalse(theirs.exists())
        for size in 10, 10, 300_000, 300_000, 5_000, 0, 7:
            data = os.urandom(size)
            ours.write_bytes(data)
            # The time must not be what tells the other mount.
            os.utime(ours, (1, 1))
            self.assertTrue(theirs.read_bytes() == data, f"{size} bytes")
        (self.one / "new").write_text("renamed")
        (self.one / "new").rename(ours)
        self.assertEqual(theirs.read_text(), "renamed")
        self.sh("/", f"for n in 1 2; do printf $n >> {ours}; printf $n >> {theirs}; done")
        self.assertEqual(ours.read_text(), "renamed1122")
        ours.unlink()
        self.fails("ENOENT", theirs.read_text)

    def test_mmap(self):
        with open(self.one / "a", "w+b") as file:
            file.truncate(1 << 20)
            mapped = mmap.mmap(file.fileno(), 0)
        with mapped:
            mapped[4090:4100] = b"0123456789"
            mapped.flush()
            with open(self.two / "a", "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as other:
                self.assertTrue(other[:] == mapped[:])
        self.assertEqual(self.sh("/", f"cp /bin/echo {self.one}; {self.two}/echo runs"), "runs\n")

    def test_xattrs(self):
        ours, theirs = self.one / "a", self.two / "a"
        ours.touch()
        os.setxattr(ours, "user.a", b"\0\xff")
        self.assertEqual((os.listxattr(theirs), os.getxattr(theirs, "user.a")), (["user.a"], b"\0\xff"))
        self.fails("EEXIST", os.setxattr, theirs, "user.a", b"", os.XATTR_CREATE)
        self.fails("ENODATA", os.setxattr, theirs, "user.b", b"", os.XATTR_REPLACE)
        os.removexattr(theirs, "user.a")
        eventually(lambda: not os.listxattr(ours))

    def holder(self, kind, path):
        process = self.spawn(sys.executable, "-c", HOLDER, kind, path, stderr=subprocess.DEVNULL)
        self.assertEqual(process.stdout.readline(), "open\n")
        return process

    def test_locks_exclude_and_wait(self):
        for lock in fcntl.flock, fcntl.lockf:
            name = lock.__name__
            (self.one / name).touch()
            with self.subTest(name), open(self.one / name, "r+b", 0) as ours, open(self.two / name, "r+b", 0) as theirs:
                lock(ours, fcntl.LOCK_SH)
                lock(theirs, fcntl.LOCK_SH | fcntl.LOCK_NB)
                lock(theirs, fcntl.LOCK_UN)
                lock(ours, TRY)
                self.fails("EAGAIN EACCES", lock, theirs, TRY)
                killed, waiter = self.holder(name, self.two / name), self.holder(name, self.two / name)
                self.await_blocked(killed)
                killed.terminate()
                killed.wait(120)
                self.await_blocked(waiter)
                ours.write(b"under the lock")
                lock(ours, fcntl.LOCK_UN)
                self.assertEqual(waiter.stdout.readline(), "under the lock\n")
                self.fails("EAGAIN EACCES", lock, ours, TRY)
                waiter.kill()
                lock(ours, fcntl.LOCK_EX)

    def test_locks_of_ranges(self):
        (self.one / "a").touch()
        with open(self.one / "a", "r+") as ours, open(self.two / "a", "r+") as theirs:
            fcntl.lockf(ours, TRY, 30, 0)
            fcntl.lockf(ours, fcntl.LOCK_UN, 10, 10)
            fcntl.lockf(theirs, TRY, 10, 10)
            for start in 9, 20:
                self.fails("EAGAIN EACCES", fcntl.lockf, theirs, TRY, 1, start)

    def test_locks_end_with_a_killed_mount(self):
        kinds = "flock", "lockf"
        for kind in kinds:
            (self.one / kind).write_text("locked")
            self.assertEqual(self.holder(kind, self.one / kind).stdout.readline(), "locked\n")
        waiters = [self.holder(kind, self.two / kind) for kind in kinds]
        for waiter in waiters:
            self.await_blocked(waiter)
        self.one.kill()
        self.assertEqual([waiter.stdout.readline() for waiter in waiters], ["locked\n"] * 2)

    def pair(self, text):
        """One file, open in both mounts."""
        (self.one / "a").write_text(text)
        return [self.enterContext(open(mount / "a", "r+b", 0)) for mount in (self.one, self.two)]

    def test_a_lock_shows_the_size_that_a_failed_attempt_has_heard(self):
        ours, theirs = self.pair("0")
        fcntl.flock(ours, TRY)
        ours.write(b"01")
        os.fsync(ours)
        self.fails("EAGAIN", fcntl.flock, theirs, TRY)
        open(self.two / "a").close()
        fcntl.flock(ours, fcntl.LOCK_UN)
        fcntl.flock(theirs, TRY)
        self.assertEqual(theirs.seek(0, os.SEEK_END), 2)

    def test_an_own_write_hides_no_other(self):
        ours, theirs = self.pair("1")
        for file, offset in (theirs, 2), (ours, 1):
            os.pwrite(file.fileno(), b"x", offset)
            os.pread(file.fileno(), 9, 0)
        race(lambda: os.fsync(ours), lambda: os.fsync(theirs))
        eventually(lambda: {os.pread(file.fileno(), 9, 0) for file in (ours, theirs)} == {b"1xx"})

    def test_a_reader_of_appends_sees_each_byte_and_no_zero(self):
        reader, seen = self.pair("")[0], bytearray()
        for mount in self.one, self.two:
            self.spawn("bash", "-c", f"for n in {{1..100}}; do printf xx; done >> {mount}/a")
        eventually(lambda: [seen.extend(reader.read(999)) for _ in range(50)] and len(seen) >= 400)
        self.assertEqual(seen, b"x" * 400)

    def test_changes_follow_a_folder_that_was_replaced(self):
        for number, change in enumerate([os.unlink, lambda it: os.truncate(it, 0), lambda it: it.rename(f"{it}2")]):
            self.sh(self.one, "rm -rf d; mkdir d new; echo old > d/f; echo new > new/f")
            with open(self.two / "d/f"):
                (self.one / "d").rename(self.one / f"{number}")
                (self.one / "new").rename(self.one / "d")
                change(self.two / "d/f")
            self.assertEqual((self.one / f"{number}/f").read_text(), "old\n")

    def test_a_mount_that_has_lost_a_lock_changes_nothing(self):
        ours, theirs = self.pair("")
        fcntl.flock(ours, TRY)
        os.kill(self.one.pid, signal.SIGSTOP)
        fcntl.flock(theirs, fcntl.LOCK_EX)
        (self.two / "journal").touch()
        os.kill(self.one.pid, signal.SIGCONT)
        self.fails("EIO", (self.one / "journal").unlink)
        eventually(lambda: "lost its locks" in self.one.log.read_text())
        self.fails("EIO", (self.one / "journal").unlink)
        self.fails("EIO", ours.close)
        eventually(lambda: attempt(lambda: (self.one / "b").write_text("again")))

    def test_read_after_unlink(self):
        for remover in self.two, self.one:
            data = os.urandom(3 << 20)
            (self.one / "a").write_bytes(data)
            with open(self.two / "a", "rb") as file:
                (remover / "a").unlink()
                self.assertEqual(os.listdir(remover), [])
                self.assertTrue(file.read() == data)

    def test_o_excl_has_one_winner(self):
        for name in map(str, range(50)):
            errors = race(lambda: open(self.one / name, "x").close(), lambda: open(self.two / name, "x").close())
            self.assertEqual(errors, [0, errno.EEXIST])

    def test_folders_moved_into_each_other(self):
        for name in map(str, range(30)):
            one, two = self.one / name, self.two / name
            self.sh("/", f"mkdir -p {one}/{{a,b}}/in; ls {two}/{{a,b}}/in")
            first, second = race(lambda: os.rename(one / "a", one / "b/in/a"), lambda: os.rename(two / "b", two / "a/in/b"))
            self.assertEqual(first, 0)
            self.assertIn(second, [errno.EINVAL, errno.ENOENT, errno.ESTALE])
        self.assertEqual(self.sh(self.mount(), "find . -name in | wc -l"), "60\n")


class Faults(VolumeCase):
    def test_kill_the_mount_after_fsync(self):
        mount = self.mount()
        for size in 100, 5 << 20:
            data, file = os.urandom(size), os.open(mount / f"{size}", os.O_CREAT | os.O_WRONLY)
            os.write(file, data)
            os.fsync(file)
            mount.kill()
            attempt(lambda: os.close(file))
            with self.cluster.without(0, 1, 2):
                pass
            mount.start()
            self.assertTrue((mount / f"{size}").read_bytes() == data)

    def begin_clone(self, source, mount):
        """A clone that is checking out its files."""
        clone = self.spawn("git", "clone", "-q", f"file://{source}", mount / "clone", stderr=subprocess.STDOUT)
        eventually(lambda: (mount / "clone/base").exists() or clone.poll() is not None)
        self.assertIsNone(clone.poll())
        return clone

    def test_kill_the_mount_during_a_clone(self):
        source, mount = self.repository(), self.mount()
        clone = self.begin_clone(source, mount)
        mount.kill()
        clone.communicate()
        self.assertNotEqual(clone.returncode, 0)
        mount.start()
        self.sh(mount / "clone", "find . -type f -exec cksum {} +; git fsck --full; rm -f .git/index.lock; git reset --hard")
        self.assertEqual(self.sh(mount, f"diff -r -x .git {source} clone; rm -rf clone; ls -A"), "")

    def test_kill_the_leader_during_a_clone(self):
        source, leader = self.repository(), self.cluster.leader()
        clone = self.begin_clone(source, self.mount())
        with self.cluster.without(leader):
            self.assertEqual((clone.communicate()[0], clone.returncode), ("", 0))
            self.sh(self.mount() / "clone", f"git fsck --full; diff -r -x .git {source} .")

    def test_the_cluster_stops_during_a_read(self):
        data = os.urandom(48 << 20)
        (self.mount() / "a").write_bytes(data)
        mount, patient = self.mount("--timeout", "3s"), self.mount("--timeout", "1h")
        with open(mount / "a", "rb", 0) as file, open(patient / "a", "rb", 0) as other:
            self.assertEqual(file.read(10), data[:10])
            with self.cluster.stopped():
                self.fails("EIO", os.pread, file.fileno(), 10, 47 << 20)
                self.fails("EIO", os.listdir, mount)
                self.fails("EIO", (mount / "b").write_text, "lost")
                self.interrupt("cat", stdin=other)
                self.interrupt("cat", patient / "absent")
            self.assertEqual(eventually(lambda: attempt(lambda: os.pread(file.fileno(), 10, 47 << 20))), data[47 << 20:][:10])
        self.assertTrue((patient / "a").read_bytes() == data)

    def test_quota(self):
        self.name += "-small"
        self.cli("volume", "create", self.name, "--quota", "4MiB")
        mount = self.mount()
        (mount / "a").write_bytes(os.urandom(3 << 20))
        self.fails("EDQUOT ENOSPC", (mount / "b").write_bytes, os.urandom(3 << 20))
        (mount / "a").unlink()
        eventually(lambda: attempt(lambda: (mount / "b").write_bytes(os.urandom(3 << 20))))

    def test_rights(self):
        data = os.urandom(1 << 20)
        (self.mount("--ticket", self.cluster.login(f"volume-write:{self.name}")) / "a").write_bytes(data)
        login = self.cluster.login(f"volume-read:{self.name}")
        for mount in self.mount("--ticket", login, "--read-only"), self.mount("--ticket", login):
            for call in (mount / "a").unlink, (mount / "b").mkdir, (mount / "c").touch, lambda: (mount / "a").write_text("x"):
                self.fails("EACCES EROFS", call)
            self.assertTrue((mount / "a").read_bytes() == data)
        outsider = self.cluster.login("volume-write:other")
        self.cluster.run("aspen", "mount", self.source(), self.cluster.folder(), "--ticket", outsider, code=5)
