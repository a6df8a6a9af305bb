"""Loads through the protocols of other systems. They are fast, since they keep their connections."""

import base64
import hashlib
import json
import socket
import struct

from clients import S3, Http, Nats
from load import Load, Slots, expect, noise
from members import STEADY, Failed


def encode(text):
    return base64.b64encode(text.encode()).decode()


def decode(text):
    return base64.b64decode(text).decode()


def etcd(cluster):
    return Http(cluster, "etcd", {"Authorization": cluster.token})


class Keys(Slots):
    per_second, slots, value_bytes = 50, 1000, 256

    def prepare(self):
        self.etcd = etcd(self.cluster)
        self.follow("kv", "watch", "keys/")

    def write(self, slot, value):
        self.etcd.json("POST", "/v3/kv/put", {"key": encode(f"keys/{slot}"), "value": encode(value)})

    def read(self, slot):
        found = self.etcd.json("POST", "/v3/kv/range", {"key": encode(f"keys/{slot}")}).get("kvs")
        return found and decode(found[0]["value"])


class Leases(Load):
    """Each step has a new lease with a new key. Half of the leases are revoked, and the others expire."""

    per_second = 10

    def prepare(self):
        self.etcd = etcd(self.cluster)

    def step(self, number):
        lease = {"ID": self.etcd.json("POST", "/v3/lease/grant", {"TTL": 20})["ID"]}
        self.etcd.json("POST", "/v3/kv/put", {"key": encode(f"leased/{number}"), "lease": lease["ID"]})
        self.etcd.json("POST", "/v3/lease/keepalive", lease)
        if number % 2:
            self.etcd.json("POST", "/v3/lease/revoke", lease)


class Watches(Load):
    """Each step has a new connection, which watches a new key and then hangs up."""

    per_second = 5

    def prepare(self):
        self.etcd = etcd(self.cluster)

    def step(self, number):
        key, watcher = {"key": encode(f"watched/{number}")}, etcd(self.cluster)
        try:
            with watcher.open("POST", "/v3/watch", json.dumps({"create_request": key})) as events:
                events.readline()
                self.etcd.json("POST", "/v3/kv/put", key | {"value": encode("new")})
                expect(decode(json.loads(events.readline())["result"]["events"][0]["kv"]["value"]), "new")
        finally:
            watcher.connection.close()
            self.etcd.json("POST", "/v3/kv/deleterange", key)


class Secrets(Slots):
    """Stores encrypted texts as secrets. Some steps also create a token that soon expires."""

    per_second, slots = 5, 20

    def prepare(self):
        self.vault = Http(self.cluster, "http", {"X-Vault-Token": self.cluster.token})
        self.cli("secret", "transit", "create", "soak")

    def write(self, slot, value):
        sealed = self.vault.json("POST", "/v1/transit/encrypt/soak", {"plaintext": encode(value)})["data"]
        self.vault.json("POST", f"/v1/secret/data/soak/{slot}", {"data": {"ciphertext": sealed["ciphertext"]}})
        if slot % 5 == 0:
            self.vault.json("POST", "/v1/auth/token/create", {"ttl": "20s", "policies": ["default"]})

    def read(self, slot):
        sealed = self.vault.json("GET", f"/v1/secret/data/soak/{slot}")["data"]["data"]
        return decode(self.vault.json("POST", "/v1/transit/decrypt/soak", sealed)["data"]["plaintext"])


class Objects(Slots):
    """S3 objects of three sizes, which nodes store in different ways, and deleted objects with new names."""

    per_second, slots = 5, 60

    def prepare(self):
        lines = self.cli("s3", "key", "create", "--capability", "full:soak/").split()
        self.s3 = S3(self.cluster, dict(line.split("=", 1) for line in lines if "=" in line))
        self.s3.send("PUT", "/soak")

    @staticmethod
    def contents(slot, value):
        return value.encode() + hashlib.shake_128(value.encode()).digest([1_000, 20_000, 100_000][slot % 3])

    def write(self, slot, value):
        self.s3.send("PUT", f"/soak/{slot}", self.contents(slot, value))
        self.s3.send("PUT", f"/soak/{value}", b"temporary")
        self.s3.send("DELETE", f"/soak/{value}")

    def read(self, slot):
        found = self.s3.send("GET", f"/soak/{slot}")
        value = found[: self.value_bytes].decode(errors="replace")
        return value if found == self.contents(slot, value) else found


class Streams(Slots):
    """A JetStream stream, which is a log. Each message has a new subject and a new id."""

    per_second, slots, value_bytes = 50, 500, 512

    def prepare(self):
        self.nats, self.sequences = Nats(self.cluster), {}
        stream = {"name": "EVENTS", "subjects": ["events.>"], "max_msgs": 2000}
        self.nats.json("$JS.API.STREAM.CREATE.EVENTS", stream)
        self.follow("log", "tail", "events")
        self.follow("log", "consume", "events", "native")

    def write(self, slot, value):
        self.sequences[slot] = self.nats.json(f"events.{value[:16]}", value, f"Nats-Msg-Id: {value[:16]}")["seq"]

    def read(self, slot):
        found = self.nats.json("$JS.API.STREAM.MSG.GET.EVENTS", {"seq": self.sequences[slot]})
        return decode(found["message"]["data"])


class Consumers(Load):
    """A work queue of JetStream: each step adds a message, pulls a message, and acknowledges it."""

    per_second = 10

    def prepare(self):
        self.nats = Nats(self.cluster)
        self.nats.json("$JS.API.STREAM.CREATE.WORK", {"name": "WORK", "subjects": ["work"], "retention": "workqueue"})
        config = {"durable_name": "workers", "ack_policy": "explicit"}
        self.nats.json("$JS.API.CONSUMER.CREATE.WORK.workers", {"stream_name": "WORK", "config": config})

    def step(self, number):
        self.nats.json("work", noise(100))
        reply, status, data = self.nats.request("$JS.API.CONSUMER.MSG.NEXT.WORK.workers", '{"batch": 1}')
        if not data:
            raise Failed(status)
        self.nats.request(reply, "+ACK")


class Messages(Load):
    """NATS without storage: each step subscribes to a new subject. Connections last for a hundred steps."""

    per_second = 20

    def prepare(self):
        self.nats = Nats(self.cluster)

    def step(self, number):
        if number % 100 == 0:
            self.nats.close()
        self.nats.send(f"SUB rooms.{number} {number}", f"UNSUB {number} 1")
        expect(self.nats.request(f"rooms.{number}", str(number))[2], str(number))


class Dns(Slots):
    per_second = 0.5

    def write(self, slot, value):
        self.cli("dns", "set", f"r{slot}.soak.test", "TXT", value)

    def read(self, slot):
        return self.cli("dns", "resolve", f"r{slot}.soak.test", "TXT").split()[-1]

    def step(self, number):
        super().step(number)
        # Resolvers also ask for names that do not exist.
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(5)
            for _ in range(20):
                name = b"\x10" + noise(16).encode() + b"\x04soak\x04test\x00"
                question = struct.pack(">6H", 1, 0, 1, 0, 0, 0) + name + struct.pack(">2H", 16, 1)
                udp.sendto(question, ("127.0.0.1", self.cluster.ports["dns", STEADY]))
                udp.recv(512)


class Nix(Slots):
    """Uploads store paths as Nix does, and removes those of the last round."""

    def prepare(self):
        self.cli("nix", "cache", "create", "soak")
        self.cache = Http(self.cluster, "http", {"Authorization": f"Basic {encode('nix:' + self.cluster.token)}"})
        self.hashes = {}

    def write(self, slot, value):
        words = [b"nix-archive-1", b"(", b"type", b"regular", b"contents", value.encode(), b")"]
        archive = b"".join(struct.pack("<Q", len(word)) + word + bytes(-len(word) % 8) for word in words)
        digest = int.from_bytes(hashlib.sha256(archive).digest(), "little")
        new = "".join("0123456789abcdfghijklmnpqrsvwxyz"[digest >> bit & 31] for bit in range(255, -1, -5))
        info = f"StorePath: /nix/store/{new[20:]}-soak\nURL: nar/{new}.nar\nNarHash: sha256:{new}\n"
        self.cache.send("PUT", f"/nix/soak/nar/{new}.nar", archive)
        self.cache.send("PUT", f"/nix/soak/{new[20:]}.narinfo", f"{info}NarSize: {len(archive)}\n")
        old, self.hashes[slot] = self.hashes.get(slot), new
        if old:
            self.cli("nix", "path", "rm", "soak", f"/nix/store/{old[20:]}-soak")

    def read(self, slot):
        archive = self.cache.send("GET", f"/nix/soak/nar/{self.hashes[slot][20:]}-{self.hashes[slot]}.nar")
        return archive[96 : 96 + self.value_bytes].decode()


class Console(Load):
    """A person logs in and reads pages, and Prometheus reads the metrics."""

    per_second = 0.1

    def step(self, number):
        browser = Http(self.cluster, "http")
        link = self.cli("console", "--address", f"https://{browser.host}").strip()
        with browser.open("GET", link.partition(browser.host)[2]) as login:
            login.read()
            cookies = [cookie.partition(";")[0] for cookie in login.headers.get_all("Set-Cookie")]
        browser.headers = {"Cookie": "; ".join(cookies)}
        for page in ["/", "/tables", "/metrics"]:
            browser.send("GET", page)
        browser.connection.close()


ALL = [Keys, Leases, Watches, Secrets, Objects, Streams, Consumers, Messages, Dns, Nix, Console]
