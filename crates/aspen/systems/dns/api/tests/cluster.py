"""Three nodes with DNS ports on loopback, for tests."""

import atexit
import json
import os
import re
import shlex
import socket
import subprocess
import time


def free_port():
    """A port that is free for UDP and TCP."""
    while True:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.bind(("127.0.0.1", 0))
            try:
                udp.bind(tcp.getsockname())
            except OSError:
                continue
            return tcp.getsockname()[1]


class Node:
    """A process of `aspen start`."""

    def __init__(self, programs, folder, number, *flags):
        self.folder, self.port = os.path.join(folder, str(number)), free_port()
        self.programs, self.log = programs, os.path.join(folder, f"{number}.log")
        command = [
            f"{programs}/aspen", "start", "--data-dir", self.folder, "--node-id", str(number), "--http-port", "0",
            "--dns-port", str(self.port), *flags,
        ]
        with open(self.log, "w", encoding="utf-8") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        atexit.register(self.kill)
        until("the node serves", lambda: " serving " in self.text())

    def text(self):
        """What the node has logged."""
        with open(self.log, encoding="utf-8") as log:
            return log.read()

    def ticket(self):
        """The file with the cluster's ticket."""
        return os.path.join(self.folder, "cluster-ticket.txt")

    def cli(self, *arguments, fails=False):
        """Runs aspen, and returns its JSON."""
        command = [f"{self.programs}/aspen", "--ticket", self.ticket(), "--json", *arguments]
        ran = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (ran.returncode != 0) == fails, (command, ran.stdout, ran.stderr)
        return json.loads(ran.stdout or ran.stderr)

    def join(self, first):
        """Becomes a member."""
        advice = until("advice", lambda: re.search("aspen (cluster add-learner .*)", self.text()))
        first.cli(*shlex.split(advice[1]))

    def kill(self):
        """Ends the process as a crash would."""
        self.process.kill()
        self.process.wait()


def until(what, look, seconds=30):
    """Waits until something is true."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if found := look():
            return found
        time.sleep(0.05)
    raise AssertionError(f"too late: {what}")
