"""The commands of operators, and aggregators."""

import os
import tempfile
import unittest
from pathlib import Path

import aspen
from aspen import blocking
from nodes import FOLDER, Program, new_mesh, program, until


class Sum:
    total = 0

    def process(self, event):
        self.total += int(event.text)
        yield self.total

    def snapshot(self):
        return self.total

    def restore(self, state):
        self.total = state


class Operators(unittest.TestCase):
    def setUp(self):
        new_mesh(self)
        self.folder = Path(tempfile.mkdtemp(dir=FOLDER.name))

    def check(self, operator):
        until(lambda: operator.health()["status"] == "healthy")
        name = operator.health()["nodes"][0]["name"]
        self.assertTrue(operator.overview()["nodes"])
        for command in (operator.cordon, operator.drain, operator.enter_maintenance):
            self.assertIn("effects", command(name, preview=True))
        self.assertEqual(operator.run("admin", "ls")["items"], [])
        self.assertEqual(operator.cordon(name)["state"], "cordoned")
        with operator.audit(follow=True) as audit:
            self.assertTrue(any("cordon" in line["what"] for line in audit))
        self.assertEqual(operator.drain(name, drain_for="5s", force=True)["state"], "drained")
        self.assertEqual(operator.uncordon(name)["state"], "in service")
        self.assertTrue(operator.freeze("--bad deploy", preview=True))
        self.assertEqual(operator.run("admin", "status")["items"], [])
        with self.assertRaises(aspen.NotFound):
            operator.cordon("no-such-machine")
        with self.assertRaises(aspen.InvalidArgument):
            operator.cordon(name, colour="red")
        with self.assertRaises(aspen.InvalidArgument):
            operator.sign("--help")

    def test_two_operators_freeze_a_mesh(self):
        start = [program("aspen"), "mesh", "start", "--listen", "127.0.0.1:0", "--machine", "box"]
        with Program(*start, ready="To add a node"), blocking.start() as node:
            anyone, ann, bob = (node.operator(name, program=start[0]) for name in (None, "ann", "bob"))
            self.check(anyone)
            for name in ("ann", "bob"):
                ann.run("admin", "operator", "create", name, key=anyone.run("mesh", "identity", "create", name)["identity"])
            with self.assertRaises(aspen.Denied):
                anyone.cordon("box")
            waiting = ann.freeze("bad deploy", ttl="5m")["id"]
            self.assertIn("bad deploy", bob.sign(waiting, preview=True)["what"])
            bob.sign(waiting)
            self.assertEqual(ann.run("admin", "status")["items"][0]["state"], "frozen")
            ann.sign(bob.thaw()["id"])
            self.assertEqual(ann.run("admin", "status")["items"], [])
            with self.assertRaisesRegex(aspen.Unavailable, "Install it"):
                node.operator(program="no-such-program").health()

    def test_commands_have_the_rights_of_their_connection(self):
        start = [program("aspen"), "init", "--host", "127.0.0.79", "--data-dir", str(self.folder / "data")]
        with Program(*start, ready="aspen-login-") as member:
            login = next(word for word in member.line.split() if word.startswith("aspen-login-"))
            with blocking.connect(login) as cluster:
                admin = cluster.operator(self.folder / "key", program=program("aspen"))
                self.check(admin)
                shop = admin.run("token", "create", "shop", capability=["serve:shop.", "call:shop."], login=True)
            with blocking.connect(shop["login"]) as cluster:
                with self.assertRaises(aspen.Denied):
                    cluster.operator(program=program("aspen")).freeze("not mine")
                cluster.serve("shop", price=lambda _: 3)
                self.assertEqual(cluster.client("shop", where="cpu_cores >= 1").call("price"), 3)

    def test_aggregators_obey_their_operators(self):
        with blocking.start(identity="ops") as node, blocking.start() as other:
            settings = self.folder / "settings"
            settings.write_text(
                f"key_file = '{self.folder}/key'\nsecret_file = '{os.environ['NET_CONFIG_DIR']}/secret'\n"
                f"listen = '127.0.0.1:0'\noperators = ['{node.identity}']\n[templates.all]\n"
            )
            with Program(program("net-aggregator-daemon"), "--config", settings, "--print-bootstrap", ready="@127") as one:
                aggregators = node.aggregators(one.line)
                node.serve("infer", run=lambda _: 0)
                until(lambda: other.find("nrpc:aggregator.own") and other.find("role:program"))
                self.assertEqual(aggregators.create("mesh", "all")["name"], "mesh")
                self.assertRaises(aspen.Conflict, aggregators.create, "mesh", "all")
                self.assertRaises(aspen.NotFound, aggregators.create, "other", "none")
                self.assertRaises(aspen.CallFailed, aggregators.scale, "mesh", 2)
                self.assertRaises(aspen.Denied, other.aggregators(one.line).remove, "mesh")
                until(lambda: node.find("metadata.summary.mesh.nodes"))
                self.assertEqual(aggregators.show("mesh")["values"]["cores"], 0, "programs add no hardware")
                aggregators.remove("mesh")
                self.assertEqual(aggregators.list()["groups"], [])

    def test_a_daemon_is_forked_explained_and_scaled(self):
        with blocking.start(storage=self.folder) as node:
            node.host_daemons(sum=Sum)
            daemons, numbers = node.daemons, node.log("numbers")
            numbers.append_many([1, 3])
            daemons.run("sum", "native:sum", inputs=["numbers"], output="totals")
            until(lambda: daemons.show("sum").get("lag") == 0)
            daemons.fork("sum", "trial", output="tried")
            numbers.append(5)
            until(lambda: [event.json() for event in node.log("tried").read(last=1)] == [9])
            self.assertEqual([(it["name"], it["fault"]) for it in daemons.lineage("trial")], [("sum", None)])
            self.assertEqual(daemons.why("sum")["nodes"][0]["node"], node.identity)
            self.assertRaisesRegex(aspen.Error, "crash", daemons.skip, "sum", 1)
            daemons.unpin("sum")
            daemons.run("group", "native:sum", inputs=["clicks"], replicas=2, key="user")
            self.assertEqual(daemons.show("group")["settings"]["key"], "user")
            daemons.run("pool", "native:sum", inputs=["clicks"], replicas=2)
            daemons.scale("pool", 3)
            until(lambda: daemons.show("pool")["settings"]["replicas"] == 3)
