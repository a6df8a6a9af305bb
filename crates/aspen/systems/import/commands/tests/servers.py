"""Starts a cluster and the servers that move into it. The tests have a network of their own, so ports are fixed."""

import json
import os
import subprocess
import tempfile
import time
import unittest
from pathlib import Path


def wait(attempt):
    deadline = time.monotonic() + 120
    while True:
        try:
            return attempt()
        except Exception:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


class Case(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.folder)}
        self.start("aspen start --data-dir node --http-port 0 --vault-port 8201 --s3-port 9001 --seal-key-file seal-key")
        self.env["ASPEN_TICKET"] = str(self.folder / "node/cluster-ticket.txt")
        wait(lambda: self.sh("aspen secret policy ls"))

    def start(self, command):
        process = subprocess.Popen(
            command.split(), cwd=self.folder, env=self.env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

    def sh(self, script, code=0, **variables):
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            cwd=self.folder, env=self.env | variables, capture_output=True, text=True, timeout=600,
        )
        self.assertEqual(done.returncode, code, f"{script}\n{done.stdout}{done.stderr}")
        return done.stdout

    def report(self, arguments, code=0, **variables):
        return json.loads(self.sh(f"aspen --json import {arguments}", code, **variables))
