"""Clusters that share while networks and nodes fail."""

import json
import os
import subprocess
import threading
import time
import unittest
from itertools import permutations

from clusters import Cluster
from nodes import eventually

# The shop is behind a translator that chooses a new port for each flow, and lets nothing else in.
TRANSLATOR = """table ip translator {
    chain leaving { type nat hook postrouting priority srcnat; iifname shop masquerade fully-random; }
    chain passing { type filter hook forward priority 0; oifname shop ct state new drop; }
}"""


class Network(unittest.TestCase):
    """A router, and a namespace for each cluster."""

    def ip(self, line, **options):
        return subprocess.run(["ip", *line.split()], check=True, text=True, **options)

    def namespace(self, name):
        name = f"federation-{os.getpid()}-{name}"
        self.ip(f"netns add {name}")
        self.addCleanup(self.ip, f"netns delete {name}")
        self.ip(f"-n {name} link set lo up")
        return name

    def route(self, is_on):
        self.ip(f"netns exec {self.router} sysctl -qw net.ipv4.ip_forward={int(is_on)}")

    def setUp(self):
        self.router, self.subnets = self.namespace("router"), iter(range(1, 9))
        self.route(True)
        self.ip(f"netns exec {self.router} nft -f -", input=TRANSLATOR)

    def cluster(self, name, count):
        inside, subnet = self.namespace(name), f"198.18.{next(self.subnets)}"
        self.ip(f"link add name {name} netns {self.router} type veth peer name eth0 netns {inside}")
        for namespace, device, host in [(self.router, name, 1), (inside, "eth0", 2)]:
            self.ip(f"-n {namespace} addr add {subnet}.{host}/24 dev {device}")
            self.ip(f"-n {namespace} link set dev {device} up")
        self.ip(f"-n {inside} route add default via {subnet}.1")
        return self.enterContext(Cluster(name, count, inside, f"{subnet}.2"))


def git(cluster, *words):
    url = f"https://{cluster.host}:{cluster.port}/git/team/app.git"
    author = ["-c", "user.name=Ada", "-c", "user.email=ada@example.com"]
    return cluster.run("git", *author, *(url if word == "URL" else word for word in words))


def commit(cluster, message):
    """Pushes the folder `work` as the next commit of main, and returns its id."""
    git(cluster, "init", "-qb", "main", "work")
    git(cluster, "-C", "work", "add", ".")
    git(cluster, "-C", "work", "commit", "--allow-empty", "-m", message)
    git(cluster, "-C", "work", "push", "URL", "main")
    return git(cluster, "-C", "work", "rev-parse", "HEAD").strip()


def main_of(cluster):
    return git(cluster, "ls-remote", "URL", "main")[:40]


class Partitions(Network):
    def test_three_clusters_change_while_they_are_apart_and_agree_afterwards(self):
        everyone = paris, berlin, shop = [self.cluster(*it) for it in [("paris", 3), ("berlin", 1), ("shop", 1)]]
        paris.cli("doc", "create", "notes")
        paris.cli("repo", "create", "team/app")
        direct = shop.cli("federation", "share", "berlin", "--keys", "config/").strip()
        self.assertIn("no answer at UDP", berlin.cli("federation", "follow", direct, code=1))
        for source, follower in permutations(everyone, 2):
            way = "--via paris" if source is shop else "--relay" if (source, follower) == (paris, shop) else ""
            follower.follow(source, f"--keys config/ --doc notes --repo team/app {way}")

        def all_are(state):
            return all(follower.source(source)["state"] == state for source, follower in permutations(everyone, 2))

        self.route(False)
        eventually(lambda: all_are("failing"))
        self.assertGreater(berlin.source(paris)["lag_ms"], 0)
        self.assertIsNone(berlin.source(paris)["lag_bytes"])
        for it in everyone:
            it.cli("kv", "batch-write", f"config/{it.name}=1", f"config/owner={it.name}", f"private/{it.name}=1")
            it.cli("doc", "set", "notes", it.name, "here")
        commit(paris, "first")
        paris.restart()
        eventually(lambda: "cannot follow paris" in berlin.cli("cluster", "health", code=None))
        eventually(lambda: "the follower paris" in berlin.cli("cluster", "health", code=None))
        self.route(True)

        for it in everyone:
            expected = {f"config/{other.name}": "1" for other in everyone} | {"config/owner": it.name}
            eventually(lambda: it.keys("config/") == expected)
            eventually(lambda: it.json("doc", "get", "notes")["value"] == {other.name: "here" for other in everyone})
            eventually(lambda: git(it, "ls-remote", "URL") == git(paris, "ls-remote", "URL"))
            self.assertEqual(list(it.keys("private/")), [f"private/{it.name}"])
            self.assertEqual(it.json("federation", "conflicts")["count"], 2)
        eventually(lambda: all_are("current"))
        eventually(lambda: "cannot follow" not in berlin.cli("cluster", "health", code=None))


class Outages(Network):
    def test_both_clusters_restart_during_a_full_copy(self):
        paris, berlin = self.cluster("paris", 3), self.cluster("berlin", 3)
        values = {f"config/{n:06}": str(n) for n in range(100_000)}
        paris.load(values)
        berlin.follow(paris, "--keys config/", "--detach")
        eventually(lambda: berlin.source(paris)["keys"])
        paris.restart()
        copied = berlin.source(paris)["keys"]
        self.assertLess(copied, len(values))
        for key in ["config/000000", "config/099999"]:
            paris.cli("kv", "rm", key)
            del values[key]
        eventually(lambda: berlin.source(paris)["keys"] > copied)
        berlin.restart()
        eventually(lambda: berlin.source(paris)["state"] == "current", 600)
        self.assertTrue(berlin.keys("config/") == values)
        self.assertEqual(berlin.source(paris)["keys"], len(values))

    def test_a_follower_lists_its_losses_before_it_follows_a_restored_source(self):
        paris, berlin = self.cluster("paris", 1), self.cluster("berlin", 1)
        paris.load({"config/same": "1", "config/changed": "old", "config/deleted": "old"})
        berlin.follow(paris, "--keys config/")
        paris.cli("backup", "create", "backups")
        backed_up, same = paris.keys("config/"), berlin.json("kv", "get", "config/same")["mod_revision"]
        paris.cli("kv", "rm", "config/deleted")
        paris.load({"config/changed": "new", "config/added": "new"})
        eventually(lambda: berlin.keys("config/") == paris.keys("config/"))
        berlin.cli("kv", "set", "config/own", "1")
        paris.cli("kv", "set", "later/key", "1")
        berlin.follow(paris, "--keys later/")
        newer = berlin.keys("config/")

        paris.kill(0)
        paris.env["ASPEN_RECOVERY_KEY"] = paris.recovery_key
        flags = ["--host", paris.host, "--http-port", 0, "--seal-key-file", "restored.key", "--require-token-auth=false"]
        paris.launch(0, ["aspen", "start", "--data-dir", "new", "--restore", "backups", *flags], "serving")
        paris.env["ASPEN_TICKET"] = str(paris.home / "new/cluster-ticket.txt")
        with self.assertRaisesRegex(AssertionError, "cluster release"):
            berlin.follow(paris, "")
        paris.cli("cluster", "release")
        invitation = paris.cli("federation", "share", "berlin").strip()
        losses = berlin.json("federation", "follow", invitation, "--dry-run")["losses"]["items"]
        expected = {"key config/added": "would be deleted", "key config/changed": "would be overwritten"}
        self.assertEqual({it["what"]: it["why"] for it in losses}, expected)
        self.assertIn("key config/added: would be deleted", berlin.cli("federation", "follow", invitation, code=1))
        self.assertEqual(berlin.keys("config/"), newer)
        berlin.cli("federation", "follow", invitation, "--accept-loss")
        self.assertEqual(berlin.keys("later/"), {"later/key": "1"})
        self.assertEqual(berlin.keys("config/"), backed_up | {"config/own": "1"})
        self.assertEqual(berlin.json("kv", "get", "config/same")["mod_revision"], same)

    def test_a_follower_stops_if_its_source_has_an_old_folder(self):
        paris, berlin = self.cluster("paris", 1), self.cluster("berlin", 1)
        paris.cli("repo", "create", "team/app")
        old = commit(paris, "old")
        berlin.follow(paris, "--keys config/ --repo team/")
        paris.kill(0)
        paris.run("cp", "-a", "n0", "old")
        paris.restart()
        paris.cli("kv", "set", "config/lost", "1")
        new = commit(paris, "new")
        eventually(lambda: berlin.keys("config/") and main_of(berlin) == new)
        berlin.cli("federation", "pause", "paris")
        paris.kill(0)
        paris.run("sh", "-c", "rm -r n0 && mv old n0")
        paris.restart()
        # The source passes the revision that the follower has seen.
        for number in range(60):
            paris.cli("kv", "set", f"config/{number}", "1")
        berlin.cli("federation", "resume", "paris")
        eventually(lambda: berlin.source(paris)["state"] == "stopped")
        losses = [it["what"] for it in berlin.json("federation", "conflicts")["items"]]
        self.assertEqual(losses, ["repo team/app refs/heads/main", "key config/lost"])
        for cluster in paris, berlin:
            eventually(lambda: "gone back in time" in cluster.cli("cluster", "health", code=None))
        self.assertEqual((berlin.keys("config/"), main_of(berlin)), ({"config/lost": "1"}, new))
        berlin.cli("federation", "resume", "paris", "--accept-loss")
        eventually(lambda: berlin.keys("config/") == paris.keys("config/") and main_of(berlin) == old)


class SlowLinks(Network):
    """2 Mbit/s, and a break of 8 s every 35 s. Less than 7 MB pass between two breaks."""

    def throttle(self, *devices):
        for device in devices:
            self.ip(f"netns exec {self.router} tc qdisc add dev {device} root tbf rate 2mbit burst 16kb latency 100ms")
        ended = threading.Event()

        def interrupt():
            while not ended.wait(27):
                self.route(False)
                ended.wait(8)
                self.route(True)

        thread = threading.Thread(target=interrupt)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(ended.set)

    def sent_to(self, device):
        shown = self.ip(f"netns exec {self.router} tc -s -j qdisc show dev {device}", capture_output=True)
        return json.loads(shown.stdout)[0]["bytes"]

    def test_a_mirror_with_lfs_arrives_and_small_writes_pass_it(self):
        paris, berlin = self.cluster("paris", 1), self.cluster("berlin", 1)
        paris.cli("repo", "create", "team/app")
        paris.cli("kv", "set", "config/color", "blue")
        berlin.follow(paris, "--keys config/ --repo team/ --doc team/")
        berlin.cli("federation", "pause", "paris")
        # The LFS file and the large value each need more than one link.
        files = {"packed.bin": os.urandom(2_000_000), "model.lfs": os.urandom(8_000_000)}
        value = os.urandom(8_000_000)
        total = len(value) + sum(map(len, files.values()))
        for cluster in paris, berlin:
            git(cluster, "lfs", "install", "--skip-repo")
        git(paris, "init", "-qb", "main", "work")
        git(paris, "-C", "work", "lfs", "track", "*.lfs")
        for name, content in files.items():
            (paris.home / "work" / name).write_bytes(content)
        head = commit(paris, "large")
        (paris.home / "value").write_bytes(value)
        paris.cli("kv", "set", "config/model", "--file", "value")

        self.throttle("paris", "berlin")
        berlin.cli("federation", "resume", "paris")
        eventually(lambda: (berlin.source(paris)["lag_bytes"] or 0) > len(value), 300)
        paris.cli("kv", "set", "config/color", "red")
        paris.cli("doc", "create", "team/notes")
        eventually(lambda: berlin.json("kv", "get", "config/color")["value"] == "red")
        eventually(lambda: berlin.json("doc", "ls")["count"] == 1)
        berlin.cli("kv", "get", "config/model", code=3)
        self.assertEqual(main_of(berlin), "")
        behind = eventually(lambda: (it := berlin.source(paris))["lag_bytes"] and it)
        self.assertTrue(behind["state"] != "current" and behind["lag_revisions"] > 0 and behind["lag_ms"] > 0, behind)
        eventually(lambda: paris.json("federation", "status")["followers"][0]["lag_bytes"], 300)

        eventually(lambda: time.sleep(1) or berlin.source(paris)["state"] == "current", 900)
        git(berlin, "clone", "URL", "clone")
        self.assertEqual(main_of(berlin), head)
        self.assertTrue(all((berlin.home / "clone" / name).read_bytes() == files[name] for name in files))
        berlin.run("sh", "-c", "aspen kv get config/model > value")
        self.assertTrue((berlin.home / "value").read_bytes() == value)
        print(f"{self.sent_to('berlin'):,} bytes travelled for {total:,}")
        self.assertLess(self.sent_to("berlin"), total * 1.5)


class Rights(Network):
    def test_a_source_ends_with_the_administrator_who_added_it(self):
        paris, berlin = self.cluster("paris", 1), self.cluster("berlin", 1)
        token = berlin.cli("-q", "token", "create", "mal", "--capability", "admin").strip()
        berlin.follow(paris, "--keys config/", ASPEN_TOKEN=token)
        berlin.cli("token", "revoke", "mal", "--yes")
        eventually(lambda: berlin.source(paris)["state"] == "ended")
        paris.cli("kv", "set", "config/a", "1")
        self.assertEqual(berlin.keys("config/"), {})
        berlin.cli("federation", "resume", "paris")
        eventually(lambda: berlin.keys("config/"))
