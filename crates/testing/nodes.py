"""Real nodes for tests in Python. The programs are in the folder NET_MESH_PROGRAMS."""

import json
import os
import re
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

PROGRAMS = Path(os.environ["NET_MESH_PROGRAMS"])


def eventually(look, seconds=120):
    """The first true result of a function."""
    end = time.monotonic() + seconds
    while not (found := look()):
        assert time.monotonic() < end, "waited in vain"
        time.sleep(0.02)
    return found


def report(name, unit, ours, base_name="", base=None):
    """Prints a row of docs/performance.md, as the line that `bench all` reads."""
    print(json.dumps({"name": name, "unit": unit, "ours": ours, "base_name": base_name, "base": base}), flush=True)


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class Nodes(ExitStack):
    """Processes with a home of their own. Subclasses name their command line in `program`, and start in `form`."""

    # Words before each command, such as those that enter a network namespace.
    prefix = ()

    def __init__(self, count):
        super().__init__()
        self.count, self.nodes = count, {}
        self.home = Path(self.enter_context(tempfile.TemporaryDirectory()))
        # With a shared runtime folder, commands would go to any `aspen dev` of this user.
        self.env = {"HOME": str(self.home), "XDG_RUNTIME_DIR": str(self.home), "PATH": f"{PROGRAMS}:{os.environ['PATH']}"}

    def __enter__(self):
        try:
            self.form()
        except BaseException:
            self.close()
            raise
        return self

    def spawn(self, *words, **options):
        words = [*self.prefix, *map(str, words)]
        process = self.enter_context(subprocess.Popen(words, env=self.env, cwd=self.home, text=True, **options))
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

    def run(self, *words, code=0, input=None, **env):
        """The output of a command, or its error if `code` expects one."""
        words = [*self.prefix, *map(str, words)]
        done = subprocess.run(words, env=self.env | env, cwd=self.home, input=input, capture_output=True, text=True)
        assert code in (None, done.returncode), f"{words} ended with {done.returncode}: {done.stdout[-2000:]}{done.stderr}"
        return done.stderr if code else done.stdout

    def cli(self, *words, **options):
        return self.run(self.program, *words, **options)

    def json(self, *words, **options):
        return json.loads(self.cli("--json", *words, **options))
