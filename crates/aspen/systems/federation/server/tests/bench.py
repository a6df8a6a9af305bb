"""Measures the delay of a key over a long path, and a first copy beside `etcdctl make-mirror`."""

import base64
import json
import os
import statistics
import subprocess
import time
from urllib.request import urlopen

from clusters import Cluster
from nodes import PROGRAMS, Nodes, free_port, report

LAB, KEYS, VALUE = f"federation-{os.getpid()}", 1_000_000, "v" * 64
# The mirror of etcd writes one key after the other, so its rate in this time gives the time for all keys.
PEER_SECONDS = 60


def delay():
    with Cluster("paris", 3, f"{LAB}-a", "10.77.0.1") as paris, Cluster("berlin", 3, f"{LAB}-b", "10.77.0.2") as berlin:
        berlin.follow(paris, "--keys config/")
        watch, times = berlin.spawn("aspen", "-q", "kv", "watch", "config/", stdout=subprocess.PIPE), []
        time.sleep(2)
        for number in range(200):
            start = time.perf_counter()
            paris.cli("kv", "set", f"config/{number}", VALUE)
            assert f"config/{number}" in watch.stdout.readline()
            times.append((time.perf_counter() - start) * 1e3)
        print(f"from the start of `kv set` to a watch at the follower: {statistics.median(times):.0f} ms, p99 {sorted(times)[-3]:.0f} ms")
        report("federation-delay", "ms", statistics.median(times))


def first_copy():
    with Cluster("paris", 1, f"{LAB}-a", "127.0.0.1") as paris, Cluster("berlin", 1, f"{LAB}-a", "127.0.0.1", 4800) as berlin:
        for first in range(0, KEYS, 100_000):
            paris.load({f"config/{n:07}": VALUE for n in range(first, first + 100_000)})
        start = time.perf_counter()
        berlin.follow(paris, "--keys config/")
        seconds = time.perf_counter() - start
        assert int(berlin.cli("kv", "count", "config/")) == KEYS
        return seconds


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Etcd(Nodes):
    def form(self):
        self.url = f"http://127.0.0.1:{free_port()}"
        flags = ["--listen-client-urls", self.url, "--advertise-client-urls", self.url, "--max-txn-ops", 1000]
        self.launch(0, ["etcd", *flags, "--listen-peer-urls", f"http://127.0.0.1:{free_port()}"], "serving insecure")

    def ask(self, method, **request):
        return json.load(urlopen(f"{self.url}/v3/kv/{method}", json.dumps(request).encode()))


def first_copy_of_etcd():
    with Etcd(1) as source, Etcd(1) as target:
        for first in range(0, KEYS, 1000):
            puts = ({"key": encoded(f"config/{n:07}"), "value": encoded(VALUE)} for n in range(first, first + 1000))
            source.ask("txn", success=[{"requestPut": put} for put in puts])
        target.spawn("etcdctl", "--endpoints", source.url, "make-mirror", "--prefix", "config/", target.url, stdout=subprocess.DEVNULL)
        time.sleep(PEER_SECONDS)
        copied = target.ask("range", key=encoded("config/"), range_end=encoded("config0"), count_only=True)["count"]
        return PEER_SECONDS * KEYS / int(copied)


with subprocess.Popen([PROGRAMS / "net-lab", "--name", LAB, "--loss", "0"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as lab:
    lab.stdout.readline()
    delay()
    ours, theirs = first_copy(), first_copy_of_etcd()
    print(f"a first copy of {KEYS:,} keys: {ours:.1f} s; etcd would need {theirs:.0f} s: {theirs / ours:.0f} x")
    report("federation-copy", "keys/s", KEYS / ours, "etcdctl make-mirror", KEYS / theirs)
    lab.communicate()
