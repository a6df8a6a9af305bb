"""Real nodes, in processes of their own, for the tests."""

import asyncio
import atexit
import os
import subprocess
import sys
import tempfile
import time
import unittest
import unittest.mock

import aspen

PROGRAMS = os.environ["NET_MESH_PROGRAMS"]
FOLDER = tempfile.TemporaryDirectory()
atexit.register(FOLDER.cleanup)
# All programs of the tests share a mesh and a cluster with each other, and with no one else.
os.environ["NET_CONFIG_DIR"] = os.path.join(FOLDER.name, "net")
os.environ["XDG_RUNTIME_DIR"] = FOLDER.name
os.environ["HOME"] = FOLDER.name
for variable in ("ASPEN_TICKET", "ASPEN_TOKEN", "ASPEN_CONTEXT", "XDG_CONFIG_HOME"):
    os.environ.pop(variable, None)
# Waits for something that works have an end, so that a fault does not hang the tests.
WAIT_TIMEOUT = 30


def new_mesh(test: unittest.TestCase) -> None:
    """Gives a test a new mesh secret, so that its first storage folder begins a list of logs."""
    folder = os.path.join(tempfile.mkdtemp(dir=FOLDER.name), "net")
    changed = unittest.mock.patch.dict(os.environ, NET_CONFIG_DIR=folder)
    changed.start()
    test.addCleanup(changed.stop)


def until(look):
    """Repeats something until it gives a result."""
    end = time.monotonic() + WAIT_TIMEOUT
    while not (found := look()):
        assert time.monotonic() < end, "nothing happened"
        time.sleep(0.05)
    return found


def program(name: str) -> str:
    return os.path.join(PROGRAMS, name)


class Program:
    """A process that says when it is ready, and ends with the block."""

    def __init__(self, *command: str, ready: str) -> None:
        self.process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        said = []
        for line in self.process.stdout:
            said.append(line)
            if ready in line:
                self.line = line.strip()
                return
        raise RuntimeError(f"{command} ended: {''.join(said)}")

    def __enter__(self) -> "Program":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.communicate()


def python(text: str) -> "subprocess.CompletedProcess[str]":
    """Runs a program of Python to its end."""
    command = [sys.executable, "-W", "error", "-c", text]
    return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_TIMEOUT)


class MeshTest(unittest.IsolatedAsyncioTestCase):
    """A test with two nodes of one mesh."""

    def be_patient(self) -> None:
        """The loop runs in debug mode, which makes bursts of calls slow."""
        asyncio.get_running_loop().slow_callback_duration = WAIT_TIMEOUT

    async def asyncSetUp(self) -> None:
        self.be_patient()
        self.node = await self.enter(await aspen.start())
        self.other = await self.enter(await aspen.start())

    async def enter(self, context):
        """What `enterAsyncContext` does since Python 3.11."""

        async def leave() -> None:
            await context.__aexit__(None, None, None)

        entered = await context.__aenter__()
        self.addAsyncCleanup(leave)
        return entered

    async def soon(self, awaitable):
        return await asyncio.wait_for(awaitable, WAIT_TIMEOUT)
