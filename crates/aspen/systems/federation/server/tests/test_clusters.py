"""Clusters that share while networks and nodes fail."""

import os
import subprocess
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
        subprocess.run(["ip", *line.split()], check=True, text=True, **options)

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


class Partitions(Network):
    def test_three_clusters_change_while_they_are_apart_and_agree_afterwards(self):
        everyone = paris, berlin, shop = [self.cluster(*it) for it in [("paris", 3), ("berlin", 1), ("shop", 1)]]
        paris.cli("doc", "create", "notes")
        paris.cli("repo", "create", "team/app")
        direct = shop.cli("federation", "share", "--with", "berlin", "--keys", "config/").strip()
        self.assertIn("no answer at UDP", berlin.cli("federation", "follow", direct, code=1))
        for source, follower in permutations(everyone, 2):
            way = "--via paris" if source is shop else "--relay" if (source, follower) == (paris, shop) else ""
            follower.follow(source, f"--keys config/ --doc notes --repo team/app {way}")

        def all_are(state):
            return all(follower.source(source)["state"] == state for source, follower in permutations(everyone, 2))

        self.route(False)
        eventually(lambda: all_are("failing"))
        self.assertGreater(berlin.source(paris)["lag_ms"], 0)
        for it in everyone:
            it.cli("kv", "batch-write", f"config/{it.name}=1", f"config/owner={it.name}", f"private/{it.name}=1")
            it.cli("doc", "set", "notes", it.name, "here")
            git(it, "init", "-qb", it.name)
            git(it, "commit", "--allow-empty", "-m", it.name)
            git(it, "push", "URL", it.name)
        paris.restart()
        eventually(lambda: "cannot follow paris" in berlin.cli("cluster", "health", code=None))
        self.route(True)

        for it in everyone:
            expected = {f"config/{other.name}": "1" for other in everyone} | {"config/owner": it.name}
            eventually(lambda: it.keys("config/") == expected)
            eventually(lambda: it.json("doc", "get", "notes")["value"] == {other.name: "here" for other in everyone})
            eventually(lambda: len(git(it, "ls-remote", "--heads", "URL").splitlines()) == 3)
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

    def test_a_follower_continues_after_its_source_was_restored(self):
        paris, berlin = self.cluster("paris", 1), self.cluster("berlin", 1)
        paris.load({"config/same": "1", "config/changed": "old", "config/deleted": "old"})
        berlin.follow(paris, "--keys config/")
        paris.cli("backup", "create", "backups")
        backed_up, same = paris.keys("config/"), berlin.json("kv", "get", "config/same")["mod_revision"]
        paris.cli("kv", "rm", "config/deleted")
        paris.load({"config/changed": "new", "config/added": "new"})
        eventually(lambda: berlin.keys("config/") == paris.keys("config/"))
        berlin.cli("kv", "set", "config/own", "1")

        paris.kill(0)
        flags = ["--host", paris.host, "--http-port", 0, "--seal-key-file", "restored.key", "--require-token-auth=false"]
        paris.launch(0, ["aspen", "start", "--data-dir", "new", "--restore", "backups", *flags], "serving")
        paris.env["ASPEN_TICKET"] = str(paris.home / "new/cluster-ticket.txt")
        with self.assertRaisesRegex(AssertionError, "cluster release"):
            berlin.follow(paris, "")
        paris.cli("cluster", "release")
        berlin.follow(paris, "")
        self.assertEqual(berlin.keys("config/"), backed_up | {"config/own": "1"})
        self.assertEqual(berlin.json("kv", "get", "config/same")["mod_revision"], same)

    def test_a_follower_notices_that_its_source_has_an_old_folder(self):
        paris, berlin = self.cluster("paris", 1), self.cluster("berlin", 1)
        berlin.follow(paris, "--keys config/")
        paris.kill(0)
        paris.run("cp", "-a", "n0", "old")
        paris.restart()
        paris.cli("kv", "set", "config/lost", "1")
        eventually(lambda: berlin.keys("config/"))
        berlin.cli("federation", "pause", "paris")
        paris.kill(0)
        paris.run("sh", "-c", "rm -r n0 && mv old n0")
        paris.restart()
        for number in range(30):
            paris.cli("kv", "set", f"config/{number}", "1")
        berlin.cli("federation", "resume", "paris")
        eventually(lambda: berlin.keys("config/") == paris.keys("config/"))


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
