"""Three nodes with tokens, mounts of them, and the base of all tests."""

import errno
import faulthandler
import json
import os
import re
import signal
import subprocess
import sys
import unittest
from contextlib import suppress
from pathlib import Path

from cluster import NUMBERS, Cluster, shared_cluster
from nodes import eventually

ROOT = Path(__file__).resolve().parents[6]


def options_at(folder):
    """The options of each mount at a folder."""
    lines = map(str.split, Path("/proc/self/mounts").read_text().splitlines())
    return [set(line[3].split(",")) for line in lines if line[1] == str(folder)]


def attempt(call):
    """The result of a call, or None if it fails."""
    with suppress(OSError):
        return call()


class Mount(os.PathLike):
    """A mount in the background."""

    def __init__(self, cluster, source, *flags):
        self.cluster, self.source, self.flags, self.path = cluster, source, flags, cluster.folder()
        self.start()

    def start(self):
        told = json.loads(self.cluster.run("aspen", "mount", "--json", self.source, self.path, *self.flags))
        self.pid, self.log = told["pid"], Path(told["log_file"])

    def __fspath__(self):
        return str(self.path)

    __str__ = __fspath__

    def __truediv__(self, name):
        return self.path / name

    def wait(self):
        eventually(lambda: not os.path.exists(f"/proc/{self.pid}"))

    def kill(self, number=signal.SIGKILL):
        with suppress(ProcessLookupError):
            os.kill(self.pid, number)
        self.wait()

    def close(self):
        self.kill(signal.SIGTERM)
        if options_at(self):
            self.cluster.run("umount", "-cl", self)
        assert "panicked" not in self.log.read_text(), self.log.read_text()


class Case(unittest.TestCase):
    """Each test has a prefix or a volume of its own, called `self.name`."""

    # A test that hangs ends the run, with a traceback.
    seconds = 900

    def run(self, result):
        self.mounts, before = [], len(result.failures + result.errors)
        super().run(result)
        if len(result.failures + result.errors) > before:
            for mount in self.mounts:
                print(mount.log.read_text()[-1500:], file=sys.stderr)

    def setUp(self):
        faulthandler.dump_traceback_later(self.seconds, exit=True)
        self.cluster, self.name = shared_cluster(), f"t{next(NUMBERS)}"
        self.cli = self.cluster.cli

    def source(self):
        return f"keys:{self.name}/"

    def mount(self, *flags):
        mount = Mount(self.cluster, self.source(), *flags)
        self.mounts.append(mount)
        self.addCleanup(mount.close)
        return mount

    def sh(self, folder, script, **options):
        return self.cluster.run("bash", "-euo", "pipefail", "-c", f"cd {folder}; {script}", **options)

    def spawn(self, *words, **options):
        process = self.cluster.spawn(*words, **{"stdin": subprocess.PIPE, "stdout": subprocess.PIPE} | options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def fails(self, names, call, *arguments):
        """The call fails with one of these errors, such as "EACCES EROFS"."""
        with self.assertRaises(OSError) as caught:
            call(*arguments)
        self.assertIn(caught.exception.errno, [getattr(errno, name) for name in names.split()], caught.exception)

    def await_blocked(self, process):
        """Waits until a process waits for a mount."""
        waits = lambda: re.search("request_wait|fuse|folio", Path(f"/proc/{process.pid}/wchan").read_text())
        eventually(lambda: process.poll() is not None or waits())
        self.assertIsNone(process.poll())

    def interrupt(self, *words, **options):
        """Ctrl-C ends a command that waits for a mount."""
        process = self.spawn("env", "--default-signal=INT", *words, stdout=subprocess.DEVNULL, **options)
        self.await_blocked(process)
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(120), -signal.SIGINT)


class VolumeCase(Case):
    def setUp(self):
        super().setUp()
        self.cli("volume", "create", self.name)

    def source(self):
        return self.name

    def repository(self):
        """A git repository on the local disk, with some hundred files, a link and a program."""
        folder = self.cluster.folder()
        self.sh(folder, f"""cp -r {ROOT}/{{docs,packaging,crates/aspen/base}} .; ln -s docs link; git init -q; git add .
                            git -c user.name=a -c user.email=a@example.com commit -qm first""")
        return folder
