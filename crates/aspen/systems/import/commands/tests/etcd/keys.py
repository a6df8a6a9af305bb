"""Imports from a real etcd and from its snapshots."""

import json
import os
import signal
import unittest
from pathlib import Path

from servers import TLS, Cluster, Etcd, Process, run, until


class Import(unittest.TestCase):
    def setUp(self):
        self.old = old = Etcd()
        self.addCleanup(lambda: old.process.end(signal.SIGKILL))
        self.source = f"{old.url} {TLS}"
        self.lease = old.grant(3600)
        old.put(b"/registry/secrets/db", b"password")
        old.put(b"/service/leader", lease=self.lease)
        old.put(b"\0\xff binary", b"\0\xff")
        old.put(b"\xff\xff", b"")
        old.put(b"gone")
        old.call("kv/deleterange", key=b"gone")

    def init(self, flags, ready="The import has ended", **more):
        new = Cluster(flags, **more)
        self.addCleanup(new.kill)
        new.process.expect(ready)
        self.assertNotIn("ERROR", new.process.text())
        return new

    def assert_same(self, new):
        self.assertTrue(new.all() == self.old.all())

    def test_a_url_and_a_snapshot_give_the_same_keys_leases_and_locks(self):
        old = self.old
        old.fill(b"many/", 5000, 50)
        old.fill(b"many/", 500, 60)
        old.put(b"large", os.urandom(1536 << 10))
        unused = old.grant(1800)
        waiters = [b"lock/%x" % old.grant(3600, ID=id) for id in (0xC, 0xA, 0xB)]
        for key in waiters:
            old.put(key, b"", int(key[5:], 16))
        old.ctl("snapshot save old.db")
        revision = old.revision()
        for source in (self.source, "old.db"):
            new = self.init(f"--from-etcd {source}")
            self.assert_same(new)
            self.assertEqual(new.call("lease/timetolive", ID=unused)["grantedTTL"], "1800")
            created = [int(new.get(key)["create_revision"]) for key in waiters]
            self.assertEqual(created, sorted(set(created)))
            # The holder of a lease is no administrator here.
            self.assertEqual(new.call("lease/keepalive", ID=self.lease)["result"]["TTL"], "3600")
            again = new.imports(source)
            self.assertEqual((again["status"], again["written_count"], again["etcd_revision"]), ("equal", 0, revision))
            new.put(b"/service/leader", b"2", self.lease)
            for verb in ("get", "watch"):
                self.assertIn("compacted", run(f"etcdctl --endpoints {new.gateway} {TLS} {verb} large --rev {revision + 1}", None))
        self.assertEqual(old.revision(), revision)

    def test_a_repeat_applies_changes_but_keeps_those_of_clients(self):
        old = self.old
        old.ctl("snapshot save early.db")
        new = self.init(f"--from-etcd {self.source}")
        old.put(b"later")
        old.call("lease/revoke", ID=self.lease)
        again = new.imports(self.source)
        self.assertEqual((again["written_count"], again["deleted_count"]), (1, 1))
        self.assertEqual(new.call("lease/timetolive", ID=self.lease)["TTL"], "-1")
        self.assertIn("newer keys", new.imports("early.db", 4)["message"])
        for change in (lambda: new.put(b"mine"), lambda: new.put(b"later", b"2"), lambda: new.call("kv/deleterange", key=b"later")):
            change()
            before = new.all()
            self.assertIn("clients have written", new.imports(self.source, 4)["message"])
            self.assertEqual(new.all(), before)
            new.imports(f"{self.source} --force")
            self.assert_same(new)
        new.put(b"mine")
        self.assertEqual(new.process.end(), 0)
        new.processes.append(Process(new.init))
        new.processes[-1].expect('such as "mine"')
        self.assertTrue(new.get(b"mine"), "a repeated init still runs the node")

    def test_following_keeps_leases_and_outlasts_a_restart_with_a_compaction(self):
        old = self.old
        new = self.init(f"--from-etcd {self.source} --follow", "following etcd")
        short = old.grant(8)
        holder = Process(f"etcdctl --endpoints {old.gateway} lease keep-alive {short:x}")
        old.put(b"short", lease=short)
        first = until("the key", lambda: new.get(b"short"))
        timer = new.grant(9)
        until("the life of the lease", lambda: new.call("lease/timetolive", ID=timer).get("TTL") == "-1")
        self.assertEqual(new.get(b"short"), first)
        new.process.expect(f"at revision {old.revision()} of etcd, 0 behind")
        holder.end()
        old.call("lease/revoke", ID=short)
        until("the deletion", lambda: not new.get(b"short"))
        new.process.send_signal(signal.SIGSTOP)
        old.process.end(signal.SIGKILL)
        old.start()
        old.call("kv/deleterange", key=b"\xff\xff")
        old.call("kv/compaction", revision=old.put(b"missed"), physical=True)
        new.process.send_signal(signal.SIGCONT)
        until("the missed changes", lambda: new.all() == old.all())
        old.fill(b"last/", 1000, 50)
        new.process.send_signal(signal.SIGINT)
        new.process.expect(f"equal to etcd at revision {old.revision()}")
        self.assert_same(new)
        self.assertEqual(new.process.end(), 0)

    def test_an_interrupted_import_continues_and_stops_at_a_write_of_a_client(self):
        old = self.old
        new = self.init(f"--from-etcd {self.source}")
        old.fill(b"many/", 10000, 50)
        line = f"{new.cli} --json import etcd {self.source} --follow"
        follower = Process(line)
        until("the first keys", lambda: new.get(b"many/000200"), pause=0.01)
        self.assertEqual(follower.end(), 1)
        follower.expect("INTERRUPTED")
        follower = Process(line)
        follower.expect('"copied"')
        self.assertEqual(follower.end(signal.SIGINT), 0)
        self.assertEqual(json.loads(follower.text().splitlines()[-1])["status"], "equal")
        self.assert_same(new)
        follower = Process(line)
        follower.expect('"copied"')
        revision = new.put(b"both", b"here")
        old.put(b"both", b"there")
        self.assertEqual(follower.wait(180), 4)
        self.assertEqual(int(new.get(b"both")["mod_revision"]), revision)

    def test_keys_that_do_not_fit_are_named_and_kubernetes_is_protected(self):
        new = self.init(f"--from-etcd {self.source}", rights=None)
        self.assertIn("/registry/", run(f"{new.cli} kv protect"))
        self.old.put(b"dns:zone")
        self.old.put(b"huge", bytes((1536 << 10) + 1))
        self.old.put(b"k" * 1025)
        self.old.put(b"negative", lease=self.old.grant(3600, ID=-5))
        skipped = new.imports(self.source, 1)["skipped"]
        self.assertEqual([it["key"] for it in skipped], ["dns:zone", "huge", "k" * 1025, "negative"])

    def test_a_cluster_in_use_takes_a_prefix_with_a_password(self):
        old = self.old
        new = self.init("", "until Ctrl-C")
        new.put(b"mine")
        self.assertIn("init --from-etcd", new.imports(self.source, 2)["message"])
        flags = "--prefix /service/ --allow-lower-revision"
        follower = Process(f"{new.cli} import etcd {self.source} {flags} --follow")
        follower.expect("following etcd")
        follower.expect(f"at revision {old.put(b'other')} of etcd, 0 behind")
        self.assertEqual(follower.end(signal.SIGINT), 0)
        for words in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
            old.ctl(words)
        for user in ("", "--user root:wrong"):
            self.assertIn("--user", new.imports(f"{old.gateway} {flags} {user}", 5)["message"])
        variables = dict(ENDPOINTS=f"127.0.0.1:1,127.0.0.1:{old.port}", USER="root", PASSWORD="secret")
        variables |= dict(CACERT="ca.pem", CERT="client.pem", KEY="client.key")
        self.assertEqual(new.imports(flags, **{f"ETCDCTL_{name}": it for name, it in variables.items()})["key_count"], 1)
        self.assertEqual(len(new.all()), 2)

    def test_a_wrong_source_creates_no_node(self):
        self.old.ctl("snapshot save whole.db")
        Path("cut.db").write_bytes(Path("whole.db").read_bytes()[:-4096])
        for source, code, reason in [
            ("cut.db", 2, "checksum"),
            ("ca.pem", 2, "not a snapshot"),
            ("whole.db --follow", 2, "needs the URL"),
            (self.old.url, 1, "--cacert"),
            (f"{self.old.url} --cacert ca.pem", 1, "--cert"),
        ]:
            self.assertIn(reason, run(f"aspen init --data-dir unused --host 127.0.0.1 --from-etcd {source}", code))
        self.assertFalse(Path("unused").exists())


unittest.main(verbosity=2)
