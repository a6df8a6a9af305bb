"""A cluster with tokens and TLS, its caches, and machines that have Nix."""

import hashlib
import http.client
import json
import re
import ssl
import unittest
from itertools import count

from nodes import Nodes, eventually, free_port

NUMBERS = count()
SETTINGS = """
experimental-features = nix-command flakes
build-users-group =
sandbox-paths = /bin/sh=/bin/busybox
substituters =
"""
# A function from a system to a program that needs a library and itself.
PACKAGES = """system: let
  make = name: text: derivation { inherit name system; builder = "/bin/sh"; args = [ "-c" "echo making $name; echo ${text} > $out" ]; };
in make "app" "${make "lib" "SALT"} $out"
"""


def nix_hash(data):
    number = int.from_bytes(hashlib.sha256(data).digest(), "little")
    return "".join("0123456789abcdfghijklmnpqrsvwxyz"[number >> bit & 31] for bit in range(255, -1, -5))


def nar(contents):
    words = [*b"nix-archive-1 ( type regular contents".split(), contents, b")"]
    return b"".join(len(word).to_bytes(8, "little") + word + bytes(-len(word) % 8) for word in words)


def path_hash(name):
    return nix_hash(name.encode())[20:]


class Cluster(Nodes):
    program = "aspen"

    def form(self):
        self.ports = [free_port() for _ in range(self.count)]
        for number, port in enumerate(self.ports):
            flags = ["--data-dir", f"n{number}", "--host", "127.0.0.1", "--machine", f"m{number}"]
            flags += ["--bind-port", free_port(), "--http-port", port]
            if number == 0:
                self.cli("login", self.launch(0, ["aspen", "init", *flags], r"aspen-login-\S+"))
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.launch(number, ["aspen", "join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: sum(node["is_voter"] for node in self.json("cluster", "status")["items"]) == self.count)
        self.authority = self.home / "ca.pem"
        self.authority.write_text(self.cli("cluster", "authority"))
        self.tls = ssl.create_default_context(cafile=self.authority)

    def start(self, number):
        self.launch(number, ["aspen", "start", "--config", f"n{number}/node.toml", "--data-dir", f"n{number}"], "serving")

    def token(self, name, *rights):
        return self.cli("-q", "token", "create", name, *(f"--capability={right}" for right in rights)).strip()

    def http(self, number, method, path, token, body=None, **headers):
        """The status and the body of an answer."""
        connection = http.client.HTTPSConnection("127.0.0.1", self.ports[number], context=self.tls, timeout=120)
        try:
            connection.request(method, path, body, headers | ({"Authorization": f"Bearer {token}"} if token else {}))
            answer = connection.getresponse()
            return answer.status, answer.read()
        finally:
            connection.close()


class Cache:
    """A new cache. Its methods speak HTTP themselves, so they can lie."""

    def __init__(self, cluster, *options):
        self.cluster, self.name = cluster, f"cache{next(NUMBERS)}"
        self.key = self.cli("cache create", *options)["public_key"]
        self.urls = [f"https://127.0.0.1:{port}/nix/{self.name}" for port in cluster.ports]
        self.reader, self.writer = (cluster.token(f"{self.name}-{role}", f"nix-{role}:{self.name}") for role in ["read", "write"])

    def cli(self, verb, *words, **options):
        run = self.cluster.cli if options else self.cluster.json
        return run("nix", *verb.split(), self.name, *words, **options)

    def names(self):
        return sorted(it["path"].split("-", 1)[1] for it in self.cli("path ls")["items"])

    def get(self, file, token=..., at=1, **headers):
        return self.cluster.http(at, "GET", f"/nix/{self.name}/{file}", self.reader if token is ... else token, **headers)

    def put(self, file, body, token=..., at=1):
        return self.cluster.http(at, "PUT", f"/nix/{self.name}/{file}", self.writer if token is ... else token, body)[0]

    def put_archive(self, data, ending="", **options):
        return self.put(f"nar/{nix_hash(data)}.nar{ending}", data, **options)

    def put_info(self, name, archive, needs=(), token=..., **fields):
        """Goes to another member than the archive."""
        true = {"StorePath": f"/nix/store/{path_hash(name)}-{name}", "URL": f"nar/{nix_hash(archive)}.nar"}
        true |= {"NarHash": f"sha256:{nix_hash(archive)}", "NarSize": len(archive)}
        true |= {"References": " ".join(f"{path_hash(other)}-{other}" for other in needs)}
        text = "".join(f"{field}: {value}\n" for field, value in (true | fields).items())
        return self.put(f"{path_hash(name)}.narinfo", text, token, at=2)

    def add(self, name, needs=(), contents=None):
        """Returns the URL of the uncompressed archive."""
        archive = nar(contents or name.encode())
        statuses = self.put_archive(archive), self.put_info(name, archive, needs)
        assert statuses == (200, 200), statuses
        return re.search(r"URL: (.*)\.zst", self.get(f"{path_hash(name)}.narinfo")[1].decode())[1]


class Machine:
    """Nix with an empty store, which remembers nothing."""

    def __init__(self, cluster, token=None, key=""):
        self.cluster, self.root = cluster, cluster.home / f"machine{next(NUMBERS)}"
        self.root.mkdir()
        (self.root / "netrc").write_text(f"machine 127.0.0.1 login nix password {token}\n" if token else "")
        settings = f"{SETTINGS}store = {self.root}\nnetrc-file = {self.root}/netrc\ntrusted-public-keys = {key}"
        self.env = {"NIX_CONFIG": settings, "XDG_CACHE_HOME": str(self.root), "NIX_SSL_CERT_FILE": str(cluster.authority)}

    def run(self, *words, **options):
        return self.cluster.run(*words, **self.env, **options)

    def build(self, salt, *words, **options):
        expression = f"({PACKAGES.replace('SALT', salt)}) builtins.currentSystem"
        out = self.run("nix", "build", "--impure", "--json", "--no-link", "--expr", expression, *words, **options)
        return out if options else json.loads(out)[0]["outputs"]["out"]

    def substitute(self, salt, *urls, **options):
        """Fails unless a cache has the build, with a trusted signature."""
        return self.build(salt, "--max-jobs", 0, "--substitute", "--substituters", " ".join(urls), **options)

    def upload(self, salt, url):
        path = self.build(salt)
        self.run("nix", "copy", "--to", url, path)
        return path


class Case(unittest.TestCase):
    """Tests that share their nodes. Each has a cache of its own."""

    @classmethod
    def setUpClass(cls):
        cls.it = cls.enterClassContext(Cluster(3))

    def setUp(self):
        self.cache = Cache(self.it)

    def reader(self, key=None):
        return Machine(self.it, self.cache.reader, key or self.cache.key)

    def writer(self):
        return Machine(self.it, self.cache.writer)
