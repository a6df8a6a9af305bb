"""A volume beside s3fs on the S3 port, and beside `blob put` and `blob get`. All use the same three nodes."""

import os
import time

from mounts import ROOT, Cluster, Mount

MIB = int(os.environ.get("BENCH_MIB", 1024))
REPO = os.environ.get("BENCH_REPO", ROOT)


def timed(cluster, script):
    os.sync()
    start = time.monotonic()
    cluster.run("bash", "-ec", script)
    return time.monotonic() - start


def report(what, ours, peer, theirs):
    print(f"{what:24} volume {ours:7.2f} s   {peer:8} {theirs:7.2f} s   {theirs / ours:.2f} x", flush=True)


def volume(cluster):
    mount = Mount(cluster, "--volume", "bench")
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
    for what, script in ("git clone", "git clone -q file://$PWD/source {}/clone"), ("cp -a", "cp -a source {}/copy"):
        ours, theirs = (timed(cluster, script.format(folder)) for folder in folders)
        report(what, ours, "s3fs", theirs)
    cluster.run("diff", "-r", "--no-dereference", "source", volume(cluster) / "copy")


def large_file(cluster):
    # Two files, since equal pieces are stored once.
    cluster.run("bash", "-ec", f"for name in one two; do head -c {MIB}M /dev/urandom > $name; done")
    ours = timed(cluster, f"dd if=one of={volume(cluster)}/large bs=1M conv=fsync")
    report(f"write {MIB} MiB", ours, "blob put", timed(cluster, "aspen-cli --timeout 10m blob put two > hash"))
    # A new mount has nothing in its cache. Both copies are synced to the local disk.
    ours = timed(cluster, f"dd if={volume(cluster)}/large of=one.copy bs=1M conv=fsync")
    theirs = timed(cluster, "aspen-cli --timeout 10m blob get $(cat hash) --out two.copy; sync two.copy")
    report(f"read {MIB} MiB", ours, "blob get", theirs)
    cluster.run("cmp", "one", "one.copy")


if __name__ == "__main__":
    with Cluster() as cluster:
        cluster.cli("volume", "create", "bench")
        large_file(cluster)
        small_files(cluster)
