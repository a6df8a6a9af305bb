"""A volume beside s3fs on the S3 port, and beside `blob put` and `blob get`. All use the same three nodes."""

import os
import time

from mounts import ROOT, Cluster, Mount
from nodes import report

MIB = int(os.environ.get("BENCH_MIB", 1024))
MB = MIB * 2**20 / 1e6
REPO = os.environ.get("BENCH_REPO", ROOT)


def timed(cluster, script):
    os.sync()
    start = time.monotonic()
    cluster.run("bash", "-ec", script)
    return time.monotonic() - start


def volume(cluster):
    mount = Mount(cluster, "bench")
    cluster.callback(mount.close)
    return mount


def s3fs(cluster):
    key = dict(line.split("=", 1) for line in cluster.cli("s3", "key", "create").split())
    folder, url = cluster.folder(), f"https://127.0.0.1:{9000 + cluster.leader()}"
    cluster.run("curl", "-ksS", "--fail-with-body", "-XPUT", "--aws-sigv4", "aws:amz:us-east-1:s3", f"{url}/bench",
                "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-u", "{AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}".format(**key))
    cluster.run("s3fs", "bench", folder, "-o", f"url={url},use_path_request_style,no_check_certificate,ssl_verify_hostname=0", **key)
    cluster.callback(cluster.run, "umount", "-l", folder)
    return folder


def small_files(cluster):
    cluster.run("git", "clone", "-q", f"file://{REPO}", "source")
    folders = volume(cluster), s3fs(cluster)
    for what, script in ("volume-clone", "git clone -q file://$PWD/source {}/clone"), ("volume-copy", "cp -a source {}/copy"):
        ours, theirs = (timed(cluster, script.format(folder)) for folder in folders)
        report(what, "s", ours, "s3fs", theirs)
    cluster.run("diff", "-r", "--no-dereference", "source", volume(cluster) / "copy")


def large_file(cluster):
    # Two files, since equal pieces are stored once.
    cluster.run("bash", "-ec", f"for name in one two; do head -c {MIB}M /dev/urandom > $name; done")
    ours = timed(cluster, f"dd if=one of={volume(cluster)}/large bs=1M conv=fsync")
    report("volume-write", "MB/s", MB / ours, "blob put", MB / timed(cluster, "aspen --timeout 10m blob put two > hash"))
    # A new mount has nothing in its cache. Both copies are synced to the local disk.
    ours = timed(cluster, f"dd if={volume(cluster)}/large of=one.copy bs=1M conv=fsync")
    theirs = timed(cluster, "aspen --timeout 10m blob get $(cat hash) --out two.copy; sync two.copy")
    report("volume-read", "MB/s", MB / ours, "blob get", MB / theirs)
    cluster.run("cmp", "one", "one.copy")


if __name__ == "__main__":
    with Cluster() as cluster:
        cluster.cli("volume", "create", "bench")
        large_file(cluster)
        small_files(cluster)
