"""A real etcd, and clusters from `aspen init`. They run in a temporary folder, and end with the program."""

import atexit
import base64
import http.client
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

folder = tempfile.TemporaryDirectory()
os.chdir(folder.name)
for name in [name for name in os.environ if name.startswith(("ASPEN_", "ETCD", "XDG_"))]:
    del os.environ[name]
os.environ.update(HOME=folder.name, no_proxy="*")
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
TLS = "--cacert ca.pem --cert client.pem --key client.key"
ports = set()


def free_port():
    while True:
        with socket.socket() as one:
            one.bind(("127.0.0.1", 0))
            if (port := one.getsockname()[1]) not in ports:
                ports.add(port)
                return port


def until(what, check, seconds=180, pause=0.1):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if found := check():
                return found
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(pause)
    raise AssertionError(f"waited {seconds} s for {what}")


def run(line, code=0, **variables):
    ran = subprocess.run(line.split(), capture_output=True, text=True, env=os.environ | variables, timeout=600)
    assert code is None or ran.returncode == code, ran
    return ran.stdout + ran.stderr


class Process(subprocess.Popen):
    def __init__(self, line):
        file, self.log = tempfile.mkstemp(dir=".")
        super().__init__(line.split(), stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        atexit.register(self.end, signal.SIGKILL)

    def text(self):
        return Path(self.log).read_text(errors="replace")

    def expect(self, pattern):
        try:
            until(pattern, lambda: self.poll() is not None or re.search(pattern, self.text()))
        finally:
            assert re.search(pattern, self.text()), self.text()[-3000:]
        return re.findall(pattern, self.text())

    def end(self, how=signal.SIGTERM):
        self.send_signal(how)
        return self.wait(180)


for name in ("ca", "server", "client"):
    signed = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
    run(f"openssl req -x509 -newkey rsa:2048 -noenc -subj /CN={name} -keyout {name}.key -out {name}.pem {signed * (name != 'ca')}")
    # kubeadm writes keys in this format.
    run(f"openssl rsa -traditional -in {name}.key -out {name}.key")
tls = ssl.create_default_context(cafile="ca.pem")
tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
tls.load_cert_chain("client.pem", "client.key")


def encoded(data):
    return base64.b64encode(data).decode()


class Gateway:
    """The JSON gateway at `self.gateway`."""

    def call(self, method, **fields):
        body = json.dumps(fields, default=encoded).encode()
        with urllib.request.urlopen(f"{self.gateway}/v3/{method}", body, 60, context=tls) as answer:
            return json.load(answer)

    def put(self, key, value=b"1", lease=0):
        return int(self.call("kv/put", key=key, value=value, lease=lease)["header"]["revision"])

    def get(self, key):
        return self.call("kv/range", key=key).get("kvs", [None])[0]

    def grant(self, seconds, **more):
        return int(self.call("lease/grant", TTL=seconds, **more)["ID"])

    def revision(self):
        return int(self.call("kv/range", key=b"any")["header"]["revision"])

    def all(self):
        found = self.call("kv/range", key=b"\0", range_end=b"\0").get("kvs", [])
        return [(pair["key"], pair.get("value"), pair.get("lease")) for pair in found]

    def fill(self, prefix, count, size):
        for first in range(0, count, 100):
            pairs = [{"key": b"%s%06d" % (prefix, first + n), "value": os.urandom(size)} for n in range(100)]
            self.call("kv/txn", success=[{"request_put": pair} for pair in pairs])


class Etcd(Gateway):
    """`url` needs a client certificate, and `gateway` has no TLS."""

    def __init__(self):
        self.port = free_port()
        self.url = f"https://127.0.0.1:{self.port}"
        self.gateway = f"http://127.0.0.1:{free_port()}"
        self.start()

    def start(self):
        self.process = Process(
            f"etcd --data-dir etcd-{self.port} --initial-cluster-token {self.port} --listen-peer-urls http://127.0.0.1:0 "
            f"--listen-client-urls {self.url},{self.gateway} --advertise-client-urls {self.url} --max-request-bytes 2000000 "
            "--client-cert-auth --trusted-ca-file ca.pem --cert-file server.pem --key-file server.key"
        )
        until("etcd", self.revision)

    def ctl(self, words):
        return run(f"etcdctl --command-timeout 60s --dial-timeout 60s --endpoints {self.gateway} {words}")


class Cluster(Gateway):
    """Clients with a certificate get `rights`."""

    def __init__(self, flags="", rights="full:"):
        self.urls = []
        self.rights = rights
        self.init = f"aspen init {self.node_flags()} {flags}"
        self.process = Process(self.init)
        self.processes = [self.process]
        self.gateway = self.urls[0]
        self.cli = "aspen --ticket " + self.process.expect(r"aspen login (\S+)")[0]

    def node_flags(self):
        port = free_port()
        self.urls.append(f"https://127.0.0.1:{port}")
        certified = f"--etcd-client-ca ca.pem --etcd-client-capability {self.rights}" if self.rights else ""
        return (
            f"--data-dir node-{port} --host 127.0.0.1 --bind-port {free_port()} --http-port {free_port()} "
            f"--etcd-port {port} --http-tls-cert server.pem --http-tls-key server.key {certified}"
        )

    def grow(self):
        for invitation in self.process.expect(r"aspen join (\S+)"):
            self.processes.append(Process(f"aspen join {invitation} {self.node_flags()}"))
            self.processes[-1].expect("is a member")
        members = lambda: json.loads(run(f"{self.cli} --json cluster status", None)).get("items", [])
        until("three voters", lambda: sum(member["is_voter"] for member in members()) == 3, pause=0.5)

    def imports(self, words, code=0, **variables):
        return json.loads(run(f"{self.cli} --json import etcd {words}", code, **variables))

    def kill(self):
        for process in self.processes:
            process.end(signal.SIGKILL)


def bench_row(name, unit, ours, base=None, base_name="", n=1, notes=()):
    middle = sorted(ours)[len(ours) // 2]
    row = {"name": name, "ours": middle, "base": base, "base_name": base_name, "ratio": base and middle / base}
    print(json.dumps(row | {"unit": unit, "n": n, "spread": [min(ours), max(ours)], "notes": notes}), flush=True)
