"""The servers of both sides, with one interface. NATS_SIDE chooses `nats` or `aspen`."""

import asyncio
import atexit
import functools
import itertools
import json
import os
import random
import re
import secrets
import shutil
import ssl
import sys
from pathlib import Path

import nats
from nodes import Nodes, eventually, free_port

SIDE = os.environ["NATS_SIDE"]
IS_ASPEN = SIDE == "aspen"
WAIT = int(os.environ.get("NATS_WAIT", 60))
NATS_SERVER = Path(sys.prefix) / "bin/nats-server"
NUMBERS = itertools.count()


class Servers(Nodes):
    """Subclasses set `urls` and `websockets`, with one entry for each server."""

    program = "aspen"

    def __init__(self, count):
        super().__init__(count)
        self.env |= {name: os.environ[name] for name in ["ASPEN_LOG"] if name in os.environ}
        if folder := os.environ.get("NATS_LOGS"):
            self.callback(self.copy_logs, Path(folder))

    def copy_logs(self, folder):
        folder.mkdir(parents=True, exist_ok=True)
        for log in self.home.glob("*.log"):
            shutil.copy(log, folder / f"{type(self).__name__}-{log.name}")


class Secure(Servers):
    """Three servers with TLS and a token. Each has a loopback address of its own, and the same ports."""

    def __init__(self):
        super().__init__(3)
        network = f"127.{random.randrange(1, 255)}.{random.randrange(1, 255)}"
        self.hosts = [f"{network}.{number + 1}" for number in range(self.count)]
        # The kernel gives none of these ports to an outgoing connection.
        self.port, self.http_port, self.peer_port = random.sample(range(20000, 30000, 10), 3)
        self.urls = [f"tls://{host}:{self.port}" for host in self.hosts]
        self.websockets = [f"wss://{host}:{self.http_port}/nats" for host in self.hosts]
        self.authority = self.home / "authority.pem"

    def tls(self):
        return ssl.create_default_context(cafile=self.authority)

    def restore(self):
        """Starts the servers that were killed, and waits until each server can create a stream."""
        for number in range(self.count):
            if self.nodes[number].poll() is not None:
                self.start(number)
        for url in self.urls:
            eventually(lambda: asyncio.run(self.is_ready(url)), seconds=4 * WAIT)

    async def is_ready(self, url):
        async def ignore(_):
            pass

        client = nats.NATS()
        try:
            await client.connect(url, tls=self.tls(), token=self.token, allow_reconnect=False, error_cb=ignore)
            name = f"READY{next(NUMBERS)}"
            await client.jetstream().add_stream(name=name, num_replicas=3)
            return await client.jetstream().delete_stream(name)
        except (nats.errors.Error, OSError, asyncio.TimeoutError):
            await asyncio.sleep(0.2)
            return False
        finally:
            if client.is_connected:
                await client.close()


class NatsCluster(Secure):
    def form(self):
        self.token = secrets.token_hex(16)
        request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        self.run(
            *request, "-subj", "/CN=authority", "-keyout", "authority.key", "-out", self.authority,
            "-addext", "keyUsage=keyCertSign",
        )
        self.run(
            *request, "-subj", "/CN=server", "-keyout", "server.key", "-out", "server.pem",
            "-CA", self.authority, "-CAkey", "authority.key", "-addext", "basicConstraints=CA:FALSE",
            "-addext", "subjectAltName=" + ",".join(f"IP:{host}" for host in self.hosts),
        )
        tls = {"cert_file": "server.pem", "key_file": "server.key", "timeout": WAIT}
        routes = [f"nats://{host}:{self.peer_port}" for host in self.hosts]
        # With a pool of routes, the answer that a consumer exists can overtake the consumer's subscriptions.
        cluster = {"name": "test", "routes": routes, "pool_size": -1}
        for number, host in enumerate(self.hosts):
            settings = {
                "server_name": f"m{number}",
                "listen": f"{host}:{self.port}",
                "tls": tls,
                "authorization": {"token": self.token, "timeout": WAIT},
                "jetstream": {"store_dir": f"n{number}", "sync_interval": "always"},
                "cluster": cluster | {"listen": f"{host}:{self.peer_port}"},
                "websocket": {"listen": f"{host}:{self.http_port}", "tls": tls},
            }
            (self.home / f"{number}.conf").write_text(json.dumps(settings, indent=2))
            self.start(number)
        self.restore()

    def start(self, number):
        self.launch(number, [NATS_SERVER, "--config", f"{number}.conf"], "Server is ready")

    async def leader_of(self, js, stream):
        return int((await js.stream_info(stream)).cluster.leader.removeprefix("m"))


class AspenCluster(Secure):
    def form(self):
        for number, host in enumerate(self.hosts):
            flags = ["--data-dir", f"n{number}", "--host", host, "--machine", f"m{number}"]
            flags += ["--bind-port", self.peer_port + number, "--http-port", self.http_port]
            if number == 0:
                words = ["aspen", "init", *flags, "--nats-port", self.port]
                self.cli("login", self.launch(0, words, r"aspen-login-\S+"), "--no-git")
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.launch(number, ["aspen", "join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: sum(node["is_voter"] for node in self.json("cluster", "status")["items"]) == 3)
        self.authority.write_text(self.cli("cluster", "authority"))
        self.token = self.cli("token", "create", "clients", "--role", "developer").strip()
        self.restore()

    def start(self, number):
        flags = ["--config", f"n{number}/node.toml", "--data-dir", f"n{number}"]
        self.launch(number, ["aspen", "start", *flags], "serving")

    async def leader_of(self, _js, stream):
        shown = await asyncio.to_thread(self.json, "log", "show", stream.lower())
        return int(shown["leader_machine"].removeprefix("m"))

    def new_token(self, *rights):
        flags = [f"--capability={right}" for right in rights]
        return self.cli("token", "create", f"program{next(NUMBERS)}", *flags).strip()


class PlainNats(Servers):
    def form(self):
        settings = {
            "listen": "127.0.0.1:-1",
            "jetstream": {"store_dir": "data"},
            "websocket": {"listen": "127.0.0.1:-1", "no_tls": True},
        }
        (self.home / "0.conf").write_text(json.dumps(settings, indent=2))
        log = self.launch(0, [NATS_SERVER, "--config", "0.conf"], r"(?s).*Server is ready")
        self.urls = ["nats://" + re.search(r"client connections on (\S+)", log)[1]]
        self.websockets = [re.search(r"ws://\S+", log)[0] + "/nats"]


class PlainAspen(Servers):
    def form(self):
        port = free_port()
        words = ["aspen", "dev", "--nodes", 1, "--nats-port", port]
        console = self.launch(0, words, r"(?<=console: http://)[^/]+(?=/)")
        self.urls = [f"nats://127.0.0.1:{port}"]
        self.websockets = [f"ws://{console}/nats"]


def started(servers):
    atexit.register(servers.__enter__().close)
    return servers


@functools.cache
def secure_cluster():
    return started(AspenCluster() if IS_ASPEN else NatsCluster())


@functools.cache
def plain_server():
    """One server without TLS and tokens."""
    return started(PlainAspen(1) if IS_ASPEN else PlainNats(1))
