"""Keys as files."""

import json
import mmap
import os
from concurrent.futures import ThreadPoolExecutor

from mounts import ROOT, Case, attempt
from nodes import eventually


class Keys(Case):
    def set(self, key, *words):
        self.cli("kv", "set", f"{self.name}/{key}", *words)

    def item(self, key):
        return self.cluster.json("kv", "get", f"{self.name}/{key}")

    def load(self, keys):
        self.cli("kv", "import", "-", input="".join(f"{self.name}/{key}={key}\n" for key in keys))

    def values(self, before=""):
        prefix = f"{before}{self.name}/"
        return {it["key"].removeprefix(prefix): it["value"] for it in self.cluster.json("kv", "ls", prefix, "--all")["items"]}

    def changes(self, since, count):
        return list(map(json.loads, self.cli("--json", "kv", "watch", f"{self.name}/", "--since", since, "--count", count).splitlines()))

    def test_everyday_programs(self):
        self.set("db/host", "old\n")
        mount = self.mount()
        self.assertEqual(self.sh(mount, "cat db/host; grep -r old"), "old\ndb/host:old\n")
        script = """exec 2>&1; sed -i s/old/new/ db/host; echo 1 > port; echo 2 >> port; vim -u NONE -Nes -c %s/2/3/ -c wq port
                    cp port copy; truncate -s 1 copy; touch empty; mkdir -p a/b; mv copy a/b; df . > /dev/null"""
        self.assertEqual(self.sh(mount, script), "")
        os.truncate(mount / "a/b/copy", 2)
        self.assertEqual(self.values(), {"db/host": "new\n", "port": "1\n3\n", "a/b/copy": "1\0", "empty": ""})
        self.fails("ENOTEMPTY", os.rmdir, mount / "a")
        self.assertEqual(self.sh(mount, "rm -r *; ls -A"), "")
        self.assertEqual((self.values(), self.values("_files/")), ({}, {}))

    def test_a_copied_tree_is_the_same_in_another_mount(self):
        source = self.cluster.folder()
        self.sh(source, f"cp -r {ROOT}/packaging .; mkdir -p empty/inside; ln -s packaging/deb link; touch -d 2001-02-03 old")
        os.setxattr(source / "old", "user.colour", b"red")
        self.sh(self.mount(), f"cp -a {source} cp; rsync -aX {source}/ rsync; mv cp moved")
        other = self.mount()
        self.assertEqual(self.sh(other, f"for copy in moved rsync; do rsync -aXcni --delete {source}/ $copy; done"), "")
        self.assertEqual(self.sh(other, "find moved -type l"), "moved/link\n")

    def test_watchers_see_only_whole_values(self):
        self.set("a", "0")
        since = self.item("a")["mod_revision"] + 1
        self.sh(self.mount(), "echo 1 > a; chmod 600 a; mkdir d; { /bin/echo 2; /bin/echo 3; } > a; /bin/echo 4 > new; : > a")
        self.assertEqual([it["value"] for it in self.changes(since, 4)], ["1\n", "2\n3\n", "4\n", ""])

    def test_the_cache_follows_changes_and_an_open_file_keeps_its_value(self):
        self.set("a", "first")
        mount = self.mount()
        self.assertEqual((os.listdir(mount), (mount / "b").exists()), (["a"], False))
        with open(mount / "a", "rb") as old:
            for value in "other", "much longer", "":
                self.set("a", value)
                eventually(lambda: (mount / "a").read_text() == value)
            self.set("b/c", "new")
            self.cli("kv", "rm", f"{self.name}/a")
            eventually(lambda: os.listdir(mount) == ["b"])
            self.assertEqual(((mount / "b/c").read_text(), (mount / "a").exists()), ("new", False))
            self.assertEqual(mmap.mmap(old.fileno(), 0, prot=mmap.PROT_READ)[:], b"first")

    def test_times_persist_and_follow_kv_set(self):
        mount = self.mount()
        self.sh(mount, "echo 1 > kept; echo 1 | tee set again; touch -d @1000 set; chmod 700 set again")
        kept = (mount / "kept").stat().st_mtime_ns
        self.set("set", "2")
        self.cli("kv", "rm", f"{self.name}/again")
        self.set("again", "2")
        [change], other = self.changes(self.item("set")["mod_revision"], 1), self.mount()
        self.assertEqual((other / "set").stat().st_mtime_ns, change["committed_at_ms"] * 10**6)
        self.assertEqual(self.sh(other, "stat -c %a set again"), "700\n644\n")
        self.cli("kv", "compact", "--yes", self.item("again")["mod_revision"])
        other = self.mount()
        self.assertEqual([(other / name).stat().st_mtime_ns for name in ("kept", "set")], [kept, change["revision"] * 10**6])

    def test_large_values_are_those_of_kv(self):
        local = self.cluster.folder() / "large"
        local.write_bytes(os.urandom(3 << 20))
        self.set("in", "--file", local)
        mount = self.mount()
        self.assertEqual((mount / "in").stat().st_size, 3 << 20)
        self.sh(mount, f"cp in copy; mv copy out; aspen kv get {self.name}/out | cmp - {local}")
        text = f"__blob:{'0' * 64}:5"
        (mount / "text").write_text(text)
        self.assertEqual(self.cli("kv", "get", f"{self.name}/text"), text)
        self.fails("EFBIG", os.truncate, mount / "text", 1 << 40)

    def test_keys_that_are_no_paths(self):
        names = {"a": "a%key", "a/b": "a/b", "c/": "c/%key", "d//e": "d/%dir/e", "../f": "..%dir/f", "g%key": "g%key%key"}
        self.load([*names, "x" * 256])
        mount = self.mount()
        self.assertCountEqual(self.sh(mount, "grep -r .").split(), [f"{name}:{key}" for key, name in names.items()])
        self.assertIn("hidden", mount.log.read_text())
        self.sh(mount, "find . -mindepth 1 -delete")
        self.assertEqual(list(self.values()), ["x" * 256])

    def test_listings_have_many_pages(self):
        self.load([f"big/{number}" for number in range(2500)] + ["big.", "big0", "z/z"])
        mount = self.mount()
        self.assertCountEqual(os.listdir(mount), ["big", "big.", "big0", "z"])
        self.assertCountEqual(os.listdir(mount / "big"), map(str, range(2500)))

    def test_edits_keep_the_lifetime(self):
        lease = self.cluster.json("kv", "lease", "grant", "1h")["lease_id"]
        self.set("ttl", "a", "--ttl", "1h")
        self.set("leased", "a", "--lease", lease)
        mount = self.mount()
        self.sh(mount, "echo b | tee ttl leased; sed -i s/b/c/ ttl leased; mv ttl moved")
        self.assertIn("expires_at_ms", self.item("moved"))
        self.set("moved", "brief", "--ttl", "2s")
        self.cli("kv", "lease", "revoke", lease)
        eventually(lambda: not (mount / "moved").exists() and not os.listdir(mount))

    def test_a_rename_is_atomic_or_refused(self):
        self.load([f"a/{number}" for number in range(300)] + ["ab"])
        mount = self.mount()
        with open(mount / "a/0", "r+") as file:
            os.rename(mount / "a", mount / "b")
            self.assertEqual(len(self.changes(self.item("b/0")["mod_revision"], 1)), 600)
            file.write("B")
        (mount / "b/more").write_text("more")
        self.fails("EXDEV", os.rename, mount / "b", mount / "c")
        self.sh(mount, "mv b c")
        self.assertEqual(self.values(), {f"c/{it}": f"a/{it}" for it in range(300)} | {"c/0": "B/0", "c/more": "more", "ab": "ab"})

    def test_two_mounts_lose_no_update(self):
        mounts = [self.mount(), self.mount()]
        script = "for n in {1..20}; do echo $PWD$n >> log; if (set -C; : > lock$n); then echo $n; fi; done"
        with ThreadPoolExecutor() as pool:
            won = "".join(pool.map(lambda mount: self.sh(mount, script), mounts))
        self.assertCountEqual(map(int, won.split()), range(1, 21))
        self.assertCountEqual(self.values()["log"].split(), [f"{mount}{n}" for mount in mounts for n in range(1, 21)])
        file = open(mounts[0] / "log", "r+")
        self.set("log", "theirs")
        file.write("mine")
        self.fails("ESTALE", file.close)
        eventually(lambda: (mounts[0] / "log").read_text() == "theirs")

    def test_readers_see_whole_values_while_a_file_is_replaced(self):
        values = ["a" * 200_000, "b" * 10, "c" * 150_000]
        one, two = self.mount(), self.mount()
        (one / "a").write_text(values[0])

        def replace():
            for value in values * 30:
                (one / "new").write_text(value)
                (one / "new").rename(one / "a")

        def read(mount):
            while not writer.done():
                found = (mount / "a").read_text()
                self.assertTrue(found in values, f"{len(found)} bytes of {set(found)} in {mount}")

        with ThreadPoolExecutor(5) as pool:
            writer = pool.submit(replace)
            list(pool.map(read, [one, one, two, two]))
            writer.result()

    def test_random_operations(self):
        folder, mount = self.cluster.folder(), self.mount()
        (folder / "fsx.toml").write_text("weights = { mapwrite = 0, mapread = 0, close_open = 2, fsync = 1 }")
        self.sh(folder, f"fsx -f fsx.toml -P . -N 2000 {mount}/a; aspen kv get {self.name}/a | cmp - {mount}/a")

    def test_a_deleted_open_file_does_not_return(self):
        mount = self.mount()
        self.assertEqual(self.sh(mount, "exec 3> a; echo 1 >&3; ls; cat a; rm a; echo 2 >&3; exec 3>&-; ls"), "a\n1\n")
        mount.close()
        self.assertEqual(self.values(), {})

    def test_rights(self):
        self.set("a", "1")
        reader = self.mount("--ticket", self.cluster.login(f"read:{self.name}/"))
        for script in "echo 2 > a", "echo 2 > b", "rm a", "mkdir d", "mv a b":
            self.assertIn("Permission denied", self.sh(reader, script, code=1))
        plain = self.mount("--ticket", self.cluster.login(f"full:{self.name}/"))
        self.assertEqual(self.sh(plain, "exec 2>&1; sed -i s/1/2/ a; mkdir -p d/e; cp a d/e; mv d f; touch new"), "")
        self.fails("EPERM", os.chmod, plain / "a", 0o600)
        self.fails("EPERM", os.symlink, "a", plain / "link")
        self.assertEqual(self.values(), {"a": "2", "f/e/a": "2", "new": ""})
        self.sh(self.mount("--ticket", self.cluster.login(f"full:{self.name}/", f"full:_files/{self.name}/")), "chmod 700 . a f; mv f g")

    def test_an_outage_gives_errors_and_no_stale_data(self):
        self.load(["a", "b", "c"])
        mount, patient, idle = self.mount("--timeout", "2s"), self.mount("--timeout", "1h"), self.mount("--timeout", "1h")
        self.assertEqual((mount / "a").read_text(), "a")
        file = open(mount / "b", "w")
        with self.cluster.stopped():
            eventually(lambda: attempt((mount / "a").read_text) is None)
            file.write("2")
            for call in (mount / "a").read_text, (mount / "absent").stat, lambda: os.listdir(mount), file.close:
                self.fails("EIO", call)
            self.interrupt("cat", patient / "c")
            self.cluster.run("umount", idle)
            idle.wait()
        self.set("a", "new")
        eventually(lambda: attempt((mount / "a").read_text) == "new")

    def test_a_killed_leader_gives_no_error(self):
        mount = self.mount()
        (mount / "a").write_text("1")
        with self.cluster.without(self.cluster.leader()):
            self.assertEqual(self.sh(mount, "echo 2 >> a; cat a"), "12\n")
            self.set("a", "3")
            eventually(lambda: (mount / "a").read_text() == "3")
