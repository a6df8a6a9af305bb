"""Three members with tokens and TLS. Their ports are fixed, so use a network namespace."""

import atexit
import functools
import itertools
import json
import os
import re
import signal
from contextlib import contextmanager

from nodes import Nodes, eventually

NUMBERS = itertools.count()


class Cluster(Nodes):
    program = "aspen"

    def __init__(self):
        super().__init__(3)
        # Some tests act as other users.
        self.home.chmod(0o755)
        self.env["XDG_STATE_HOME"] = self.env["XDG_RUNTIME_DIR"] = str(self.home)
        self.env |= {name: os.environ[name] for name in ["ASPEN_LOG"] if name in os.environ}

    def form(self):
        for number in range(self.count):
            flags = ["--data-dir", f"n{number}", "--host", "127.0.0.1", "--machine", f"m{number}"]
            flags += ["--bind-port", 4700 + number, "--http-port", 7080 + number, "--s3-port", 9000 + number]
            if number == 0:
                self.cli("login", self.launch(0, ["aspen", "init", *flags], r"aspen-login-\S+"))
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.launch(number, ["aspen", "join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: sum(node["is_voter"] for node in self.json("cluster", "status")["items"]) == self.count)

    def leader(self):
        found = eventually(lambda: [node for node in self.json("cluster", "status")["items"] if node["is_leader"]])
        return int(re.search(r"127\.0\.0\.1:470(\d)", json.dumps(found))[1])

    def await_writes(self):
        eventually(lambda: self.cli("kv", "set", "alive", "yes", code=None))

    @contextmanager
    def without(self, *numbers):
        """Kills nodes, and starts them again afterwards."""
        for number in numbers:
            self.kill(number)
        try:
            yield
        finally:
            for number in numbers:
                self.launch(number, ["aspen", "start", "--config", f"n{number}/node.toml", "--data-dir", f"n{number}"], "serving")
            self.await_writes()

    @contextmanager
    def stopped(self):
        """No node answers, or refuses a packet."""
        for node in self.nodes.values():
            node.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for node in self.nodes.values():
                node.send_signal(signal.SIGCONT)
            self.await_writes()

    def folder(self):
        path = self.home / f"f{next(NUMBERS)}"
        path.mkdir()
        return path

    def login(self, *capabilities):
        """A private file with a login. The token has the file's name."""
        path = self.home / f"user{next(NUMBERS)}"
        path.touch(0o600)
        path.write_text(self.cli("token", "create", path.name, "--login", *(f"--capability={it}" for it in capabilities)))
        return path


@functools.cache
def shared_cluster():
    cluster = Cluster().__enter__()
    atexit.register(cluster.close)
    return cluster
