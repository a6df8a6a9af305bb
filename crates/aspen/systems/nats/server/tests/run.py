#!/usr/bin/env python3
"""Runs parts of the suite on the side NATS_SIDE. The script `clients` starts this file."""

import logging
import os
import signal
import subprocess
import sys
import unittest
from pathlib import Path

from servers import IS_ASPEN, SIDE, WAIT, secure_cluster

HERE = Path(__file__).parent


def python(names):
    loader = unittest.defaultTestLoader
    # Only Aspen has the features of the files test_aspen_*.py.
    files = [it.name for it in sorted(HERE.glob("test_*.py")) if IS_ASPEN or not it.match("test_aspen_*")]
    found = (loader.discover(str(HERE), file) for file in files)
    tests = loader.loadTestsFromNames(names) if names else unittest.TestSuite(found)
    return unittest.TextTestRunner(verbosity=2).run(tests).wasSuccessful()


def program(*words, **variables):
    cluster = secure_cluster()
    variables |= {
        "NATS_URLS": ",".join(cluster.urls),
        "NATS_WEBSOCKETS": ",".join(cluster.websockets),
        "NATS_TOKEN": cluster.token,
        "NATS_CA": str(cluster.authority),
        "NATS_WAIT": str(WAIT),
    }
    return subprocess.run(words, env=os.environ | variables).returncode == 0


def node(words):
    return program("node", HERE / "node.js", *words)


def browser(words):
    variables = {}
    if IS_ASPEN:
        cluster = secure_cluster()
        backend = cluster.new_token("publish:rooms.", "subscribe:rooms.")
        rights = ["--capability=publish:rooms.7.", "--capability=subscribe:rooms.7."]
        token = cluster.cli("token", "user", "create", "alice", *rights, ASPEN_TOKEN=backend)
        variables["NATS_USER_TOKEN"] = token.strip()
    return program("node", HERE / "browser.js", *words, **variables)


def rust(words):
    return program("cargo", "test", *(words or ["-p", "aspen-nats", "--test", "it", "--", "--ignored"]))


def main():
    # A normal exit stops the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # asyncio warns about each TLS connection that nats-py closes.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    failed = []
    for part in sys.argv[1:2] or ["python", "node", "browser"]:
        print(f"== {part} on {SIDE}", flush=True)
        if not {"python": python, "node": node, "browser": browser, "rust": rust}[part](sys.argv[2:]):
            failed.append(part)
    if failed:
        sys.exit(f"failed on {SIDE}: {', '.join(failed)}")


main()
