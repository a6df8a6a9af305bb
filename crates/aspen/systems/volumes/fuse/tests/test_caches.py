"""Appends that wait in the mount, and files in the kernel's page cache."""

import fcntl
import os
import re
import subprocess
import sys
from pathlib import Path

from mounts import VolumeCase
from nodes import eventually

# Threads follow the end of a file, while others make the kernel learn its size. Prints what each has read.
FOLLOWERS = """
import os, sys, threading
from concurrent.futures import ThreadPoolExecutor
path, size, done = sys.argv[1], int(sys.argv[2]), threading.Event()
def follow(file):
    seen = b""
    while len(seen) < size:
        seen += os.read(file, 999)
    return seen
def look():
    while not done.is_set():
        os.stat(path)
files = [os.open(path, os.O_RDONLY) for _ in range(3)]
print("open", flush=True)
with ThreadPoolExecutor(4) as pool:
    pool.submit(look)
    print(*{seen.decode() for seen in pool.map(follow, files)}, end="")
    done.set()
"""


class Caches(VolumeCase):
    def setUp(self):
        super().setUp()
        self.one, self.two = self.mount(), self.mount()

    def test_appends_of_two_machines_are_collected_and_stay_whole(self):
        revision = lambda: self.cluster.json("kv", "count", self.name)["revision"]
        (self.one / "log").touch()
        before = revision()
        script = "for n in {1..2000}; do echo $0 $n; done >> $0/log"
        writers = [self.spawn("bash", "-c", script, mount) for mount in (self.one, self.two)]
        self.assertEqual([writer.wait() for writer in writers], [0, 0])
        self.assertIn(revision() - before, range(1, 400))
        lines = [line.split() for line in (self.one / "log").read_text().splitlines()]
        for mount in self.one, self.two:
            self.assertEqual([int(n) for name, n in lines if name == str(mount)], list(range(1, 2001)))

    def test_waiting_appends_keep_their_order_among_other_calls(self):
        path, large = self.one / "a", os.urandom(40 << 20)
        with open(path, "ab", 0) as log, open(path, "r+b", 0) as file:
            log.write(b"gone")
            file.truncate(0)
            log.write(b"abc")
            self.assertEqual(path.stat().st_size, 3)
            os.pwrite(file.fileno(), b"B", 1)
            log.write(b"def")
            file.truncate(5)
            log.write(b"g")
            path.chmod(0o600)
            self.assertEqual(file.read(), b"aBcdeg")
            log.write(large)
        self.assertTrue((self.two / "a").read_bytes() == b"aBcdeg" + large)
        self.assertEqual((self.two / "a").stat().st_mode & 0o777, 0o600)

    def test_a_reader_reaches_the_end_of_a_log_that_keeps_growing(self):
        path = self.one / "log"
        script = "import sys, time\nlog = open(sys.argv[1], 'ab', 0)\nwhile True: log.write(b'line\\n'); time.sleep(.001)"
        writer = self.spawn("python3", "-c", script, path)
        eventually(lambda: path.exists() and path.stat().st_size > 1000)
        for _ in range(5):
            size = path.stat().st_size
            text = subprocess.run(["cat", path], stdout=subprocess.PIPE, timeout=60, check=True).stdout
            self.assertTrue(len(text) >= size and text == b"line\n" * (len(text) // 5))
        self.assertIsNone(writer.poll())
        writer.kill()
        writer.wait()

    def test_a_full_volume_rejects_appends_until_a_truncation(self):
        self.cli("volume", "set", self.name, "--quota", "10B")
        with open(self.one / "a", "ab", 0) as log:
            log.write(b"fits")
            os.fsync(log)
            log.write(b"does not fit")
            self.fails("EDQUOT", os.fsync, log)
            self.fails("EDQUOT", log.write, b"more")
            self.assertEqual((self.one / "a").read_text(), "fits")
            log.truncate(0)
            log.write(b"new")
        self.assertEqual((self.two / "a").read_text(), "new")

    def test_a_file_at_rest_is_read_from_the_page_cache(self):
        data = os.urandom(4 << 20)
        (self.one / "a").write_bytes(data)
        for mount in self.one, self.two:
            replied = lambda: int(re.search(r"wchar: (\d+)", Path(f"/proc/{mount.pid}/io").read_text())[1])
            before = replied()
            for _ in range(10):
                self.assertTrue((mount / "a").read_bytes() == data)
            self.assertIn((replied() - before) // len(data), range(1, 5))

    def test_a_cached_reader_sees_changes(self):
        ours, theirs = self.one / "a", self.two / "a"

        def write(data):
            ours.write_bytes(data)
            os.utime(ours, (1, 1))

        write(b"old")
        with open(theirs, "rb", 0) as file:
            read = lambda: os.pread(file.fileno(), 1 << 20, 0)
            self.assertEqual(read(), b"old")
            write(b"new")
            eventually(lambda: read() == b"new")
            for data in b"x" * 9_000, b"y" * 5, b"z" * 5:
                write(data)
                fcntl.flock(file, fcntl.LOCK_SH)
                self.assertEqual(read(), data)
            write(b"close to open")
            self.assertEqual((theirs.read_bytes(), read()), (b"close to open",) * 2)
            theirs.write_bytes(b"a write on the same machine")
            self.assertEqual(read(), b"a write on the same machine")

    def test_cached_readers_of_a_growing_file_see_no_zeros(self):
        (self.one / "a").write_text("start")
        readers = self.spawn(sys.executable, "-c", FOLLOWERS, self.two / "a", 605)
        self.assertEqual(readers.stdout.readline(), "open\n")
        append = "for n in {1..100}; do printf $1 >> $0/a; done"
        writers = [self.spawn("bash", "-c", append, *words) for words in [(self.one, "ab"), (self.two, "cd")]]
        self.assertEqual([writer.wait() for writer in writers], [0, 0])
        with open(self.two / "a", "r+b", 0) as file:
            file.seek(0, os.SEEK_END)
            for _ in range(100):
                file.write(b"ef")
        self.assertEqual(readers.communicate()[0], (self.one / "a").read_text())
