"""Substitutes many paths from a cluster of three, and from nginx with a file:// cache. All use TLS, and random bytes."""

import os
import shutil
import statistics
import sys
import time

from cluster import Cache, Cluster, Machine
from nodes import eventually, free_port, report

PATHS, ROUNDS = int(sys.argv[1]), 5


def start_nginx(it):
    port, names = free_port(), ["-subj", "/CN=nginx", "-addext", "subjectAltName=IP:127.0.0.1"]
    it.run(*"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem".split(), *names)
    it.authority.write_text(it.authority.read_text() + (it.home / "cert.pem").read_text())
    server = f"listen 127.0.0.1:{port} ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem; root files;"
    main = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}"
    (it.home / "nginx.conf").write_text(f"{main} http {{ access_log off; server {{ {server} }} }}")
    it.spawn("nginx", "-p", it.home, "-c", "nginx.conf")
    eventually((it.home / "nginx.pid").exists)
    return f"https://127.0.0.1:{port}"


def seconds(machine, *words):
    begun = time.monotonic()
    machine.run(*words)
    return time.monotonic() - begun


with Cluster(3) as it:
    cache = Cache(it, "--public")
    source, folders = Machine(it, cache.writer), [it.home / f"package{number}" for number in range(PATHS)]
    # From 4 KiB to 2 MiB, in eight files each.
    for number, folder in enumerate(folders):
        folder.mkdir()
        for file in range(8):
            (folder / str(file)).write_bytes(os.urandom(512 << number % 10))
    paths = source.run("nix-store", "--add", *folders).split()
    source.run("nix", "copy", "--all", "--to", f"file://{it.home}/files?compression=none")
    upload = seconds(source, "nix", "copy", "--all", "--to", f"{cache.urls[0]}?compression=zstd")
    print(f"upload of {PATHS} paths with {cache.cli('cache show')['size_bytes'] >> 20} MiB: {upload:.2f} s")
    servers = {
        "nginx": (start_nginx(it), None),
        "the leader": (cache.urls[0], cache.reader),
        "a follower": (cache.urls[1], cache.reader),
        "a follower, without a token": (cache.urls[1], None),
    }
    times = {name: [] for name in servers}
    for _ in range(ROUNDS):
        for name, (url, token) in servers.items():
            machine = Machine(it, token, cache.key)
            times[name].append(seconds(machine, "nix-store", "--realise", "--substituters", url, *paths))
            shutil.rmtree(machine.root)
    for name, own in times.items():
        median = statistics.median(own)
        print(f"substitution from {name}: {median:.2f} s, {statistics.median(times['nginx']) / median:.2f} x")
    ours, theirs = (PATHS / statistics.median(times[name]) for name in ("a follower", "nginx"))
    report("nix-substitute", "paths/s", ours, "nginx", theirs)
