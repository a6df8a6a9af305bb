"""The stock pijul against three members. The script `pijul` beside this file runs the tests."""

import http.client
import itertools
import os
import shutil
import ssl
import unittest
from concurrent.futures import ThreadPoolExecutor

from cluster import shared_cluster
from nodes import PROGRAMS, Nodes, eventually

NUMBERS = itertools.count()
cluster = shared_cluster()


def setUpModule():
    agent, authority = cluster.home / "agent", cluster.home / "ca.pem"
    authority.write_text(cluster.cli("cluster", "authority"))
    cluster.env |= {"SSH_AUTH_SOCK": str(agent), "SSL_CERT_FILE": str(authority), "EDITOR": "true"}
    # Pijul signs changes with a key of the agent.
    cluster.launch("agent", ["ssh-agent", "-D", "-a", agent], "Agent pid")
    cluster.run("ssh-keygen", "-t", "ed25519", "-N", "", "-f", "key")
    cluster.run("ssh-add", "key")


class Clone:
    def __init__(self, url, *options):
        self.path = cluster.folder() / "clone"
        cluster.run("pijul", "clone", *options, url, self.path)

    def __call__(self, *words, **options):
        return cluster.run("env", "-C", self.path, "pijul", *words, **options)

    def record(self, name, text="text\n", *options):
        """Writes a file, and returns the hash of the change."""
        (self.path / name).write_bytes(text.encode("latin-1"))
        self("add", name)
        return self("record", "-am", name, *options).split()[-1]

    def files(self):
        return {file.name: file.read_bytes().decode("latin-1") for file in self.path.glob("[!.]*")}

    def change(self, name):
        return (self.path / f".pijul/changes/{name[:2]}/{name[2:]}.change").read_bytes()


class Pijul(unittest.TestCase):
    def setUp(self):
        self.name = f"team/notes{next(NUMBERS)}"
        cluster.cli("repo", "create", self.name, "--pijul")
        self.token = self.new_token("write", self.name)
        self.credentials = self.password(self.token)
        self.work = Clone(self.url())
        self.work.record("first")
        self.work("push", "-a")

    def new_token(self, role, repo):
        return cluster.cli("repo", "token", f"user{next(NUMBERS)}", "--role", role, "--repo", repo).strip()

    def password(self, token):
        return cluster.cli("repo", "pijul-url", self.name, ASPEN_TOKEN=token).removeprefix("https://").split("@")[0]

    def url(self, at=0, credentials=None):
        return f"https://{credentials or self.credentials}@127.0.0.1:{7080 + at}/pijul/{self.name}"

    def http(self, path, body=None, **headers):
        tls = ssl.create_default_context(cafile=cluster.env["SSL_CERT_FILE"])
        connection = http.client.HTTPSConnection("127.0.0.1", 7080, context=tls)
        self.addCleanup(connection.close)
        connection.request("GET" if body is None else "POST", path, body, {"Authorization": f"Bearer {self.token}"} | headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode("latin-1")

    def post(self, name, body, **headers):
        return self.http(f"/pijul/{self.name}/.pijul?apply={name}", body, **headers)

    def caches(self):
        positions = cluster.home.glob("n*/**/forge/*.pijul/position")
        name = bytes([len(self.name)]) + self.name.encode()
        return [file.parent for file in positions if file.read_bytes().startswith(name)]

    def assert_cloned(self, at=2):
        self.assertEqual(Clone(self.url(at)).files(), self.work.files())

    def test_two_pushes_race_a_member_dies_and_a_clone_from_another_has_both(self):
        leader = cluster.leader()
        second, third = (leader + 1) % 3, (leader + 2) % 3
        clones = [Clone(self.url(at)) for at in (leader, second)]
        for (own, clone), number in itertools.product(enumerate(clones), range(8)):
            clone.record(f"file-{own}-{number}", f"{own} {number}\n")
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda clone: clone("push", "-a"), clones))
        both = clones[0].files() | clones[1].files()
        self.assertEqual(len(both), 17)
        with cluster.without(leader):
            cluster.await_writes()
            survivor = Clone(self.url(third))
            self.assertEqual(survivor.files(), both)
            survivor.record("later")
            survivor("push", "-a")
        for clone in clones:
            clone("pull", "-a")
            self.assertEqual(clone.files(), survivor.files())

    def test_all_kinds_of_changes_arrive_and_nodes_write_no_working_copy(self):
        self.work.record("binary", os.urandom(3 << 20).decode("latin-1"))
        self.work.record("empty", "")
        self.work.record("gone")
        self.work("move", "first", "moved")
        (self.work.path / "gone").unlink()
        self.work("record", "-am", "Tidy up")
        self.work("push", "-a")
        other = Clone(self.url(1))
        for clone, text in [(other, "theirs\n"), (self.work, "ours\n")]:
            clone.record("moved", text)
            clone("push", "-a")
        self.work("pull", "-a")
        self.assertIn(">>>>>>>", self.work.files()["moved"])
        self.work.record("moved", "ours\ntheirs\n")
        self.work("push", "-a")
        self.assert_cloned()
        self.assertEqual({file.name for cache in self.caches() for file in cache.iterdir()}, {".ignore", ".pijul", "position"})

    def test_single_changes_and_paths_travel_alone(self):
        self.work.record("first", "text\nprivate\n")
        self.work("push", "--", self.work.record("first", "public\ntext\nprivate\n"), self.work.record("second"))
        self.assertEqual(Clone(self.url(1)).files(), {"first": "public\ntext\n", "second": "text\n"})
        self.assertEqual(list(Clone(self.url(1), "--path", "second").files()), ["second"])
        self.assertIn("no such path", self.work("pull", "-a", "--path", "absent", code=1))

    def test_amended_and_squashed_changes_replace_the_old_ones(self):
        old = self.work.record("note", "old\n")
        body = self.work.change(old)
        self.work("push", "-a")
        changes = [self.work.record("note", "new\n", "--amend"), self.work.record("note", "new\nmore\n")]
        self.work("push", "-a")
        self.assertIn("has replaced", self.post(old, body)[1])
        self.assertIn("has replaced", self.http(f"/pijul/{self.name}/new/.pijul?apply={old}", body)[1])
        self.assert_cloned(1)
        self.work("squash", "-m", "Both", *changes)
        self.work("push", "-a")
        self.assertEqual(Clone(self.url(2))("log", "--hash-only"), self.work("log", "--hash-only"))

    def test_a_push_reaches_only_the_channel_that_it_names(self):
        self.work.record("draft")
        for channel in ["a/b", "main:a/b"]:
            self.assertIn(f"/pijul/{self.name}/a/b", self.work("push", "-a", "--to-channel", channel, code=1))
        self.work("push", "-a", "--to-channel", "a/b", self.url() + "/a/b")
        self.assertEqual(Clone(self.url(1) + "/a/b", "--channel", "a/b").files(), self.work.files())
        self.assertEqual(list(Clone(self.url(1)).files()), ["first"])
        self.assertEqual(cluster.json("repo", "show", self.name)["channels"], ["a/b", "main"])
        self.assertIn("--channel a/b", self.http(f"/repos/{self.name}")[1])

    def test_rights(self):
        reader = Clone(self.url(0, self.password(self.new_token("read", self.name))))
        change = reader.record("forbidden")
        self.assertIn("repo-write", reader("push", "-a", code=1))
        self.assertIn("403", reader("pull", "-a", self.url(0, "me:" + self.new_token("admin", "other/")), code=1))
        self.assertIn("401", reader("pull", "-a", f"https://127.0.0.1:7080/pijul/{self.name}", code=1))
        self.assertEqual(self.post(change, reader.change(change), Origin="https://example.com")[0], 403)
        self.assert_cloned()

    def test_a_password_is_for_one_repository_and_ends_with_its_token(self):
        token = cluster.cli("repo", "token", "leaver").strip()
        url = self.url(1, self.password(token))
        self.work("remote", "default", url)
        self.work("pull", "-a")
        cluster.cli("repo", "create", self.name + "-other", "--pijul")
        for wrong in [url + "-other", url + "-absent", self.url(1, self.credentials[:-64] + "0" * 64)]:
            self.assertIn("401", self.work("pull", "-a", wrong, code=1))
        cluster.cli("token", "revoke", "leaver", "--yes")
        eventually(lambda: "401" in cluster.run("sh", "-c", f"cd {self.work.path}; pijul pull -a 2>&1", code=None))

    def test_damaged_changes_are_rejected(self):
        one, other = (self.work.record(name, name * 100 + "\n") for name in "ab")
        later = self.work.record("a", "later\n")
        good, foreign = self.work.change(one), self.work.change(other)
        start, foreign_start = (int.from_bytes(body[32:40], "little") for body in (good, foreign))
        swapped = bytearray(good[:start] + foreign[foreign_start:])
        swapped[48:56] = len(swapped).to_bytes(8, "little")
        huge = good[:8] + (1 << 40).to_bytes(8, "little") + good[16:]
        for number, body in enumerate([b"", b"junk" * 99, foreign, good[:start], good[:-9], swapped, huge, good + good[start:]]):
            with self.subTest(number):
                status, text = self.post(one, body)
                self.assertIn(status, (400, 413), text)
        self.assertIn("Dependency missing", self.post(later, self.work.change(later))[1])
        self.assertEqual(self.post("../" + one[3:], good)[0], 400)
        self.assertEqual(self.http(f"/pijul/{self.name}/.pijul?change={one}")[0], 404)
        self.work("push", "-a")
        # A hash keeps its contents.
        self.assertEqual(self.post(one, swapped)[0], 200)
        self.assert_cloned()

    def test_a_name_that_leaves_the_files_of_a_clone_is_rejected(self):
        # The stock program records this name, which leads out of a clone on Windows.
        self.work.record("..\\outside")
        self.assertIn("outside of a clone", self.work("push", "-a", code=1))

    def test_no_writer_chooses_the_settings_of_other_clones(self):
        self.work.record("pijul.toml", "")
        self.assertIn("can run commands", self.work("push", "-a", code=1))
        other = Clone(self.url(1))
        other.record("first", "# harmless\n")
        other("move", "first", "pijul.toml")
        other("record", "-am", "Rename")
        self.assertIn("can run commands", other("push", "-a", code=1))

    def test_an_edit_may_depend_on_its_file_only_indirectly(self):
        for lines in ["abc", "abdefc", "abdeghifc", "abdegifc"]:
            self.work.record("first", "".join(line + "\n" for line in lines))
        self.work("push", "-a")
        self.assert_cloned()

    def test_conflicts_of_names_and_folders_pass_the_checks(self):
        for name in ["a/b/deep", "c/file", "d/file"]:
            (self.work.path / name).parent.mkdir(parents=True)
            self.work.record(name, "1\n2\n3\n")
        self.work("push", "-a")
        other = Clone(self.url(1))
        shutil.rmtree(other.path / "a")
        (other.path / "c/file").chmod(0o755)
        self.work.record("a/b/deep", "1\n2\nnew\n3\n")
        self.work.record("a/b/new")
        for clone, name, folders in [(other, "theirs", "cd"), (self.work, "ours", "dc")]:
            clone("move", "first", name)
            clone("move", *folders)
            clone.record("same", name)
            clone("push", "-a")
        self.work("pull", "-a")
        self.work.record("solved")
        self.work("push", "-a")
        logs = (clone("log", "--hash-only").split() for clone in [self.work, Clone(self.url(2))])
        self.assertCountEqual(*logs)

    def test_a_file_comes_back_in_a_repository_with_two_roots(self):
        # The hashes decide which root a hunk names.
        for _ in range(8):
            cluster.cli("repo", "clear", self.name, "--yes")
            self.credentials = self.password(self.token)
            one, other = Clone(self.url()), Clone(self.url(1))
            for clone, name in [(one, "f"), (other, "g")]:
                clone.record(name, "1\n2\n3\n")
                clone("push", "-a")
            one("pull", "-a")
            other("pull", "-a")
            (one.path / "f").unlink()
            one("record", "-am", "gone")
            one("push", "-a")
            other.record("f", "1\n2\n3\n4\n")
            other("pull", "-a")
            other("record", "-am", "solved", "--accept-conflict-markers")
            other("push", "-a")
            self.assertEqual(Clone(self.url(2)).files(), other.files())

    def test_an_old_database_and_damaged_changes_in_a_cache_are_noticed(self):
        self.assert_cloned(0)
        database = self.caches()[0] / ".pijul/pristine/db"
        old = database.read_bytes()
        self.work.record("second")
        self.work("push", "-a")
        self.assert_cloned(0)
        database.write_bytes(old)
        self.assert_cloned(0)
        for file in self.caches()[0].glob(".pijul/changes/*/*"):
            file.write_bytes(b"junk" * 99)
        self.work.record("first", "edited\n")
        self.work("push", "-a")
        self.assert_cloned()

    def test_a_damaged_cache_is_built_again(self):
        for damage in [shutil.rmtree, lambda cache: (cache / ".pijul/pristine/db").write_bytes(b"junk" * 9999)]:
            damage(*self.caches())
            self.work.record(f"file{next(NUMBERS)}")
            self.work("push", "-a")
        self.assert_cloned(0)

    def test_features_of_git_are_refused_and_issues_work(self):
        for service in ["upload", "receive"]:
            self.assertIn("is a Pijul repository", self.http(f"/git/{self.name}.git/info/refs?service=git-{service}-pack")[1])
        self.assertIn("is a Pijul repository", self.http(f"/git/{self.name}.git/info/lfs/objects/{'0' * 64}")[1])
        self.assertIn("is a Pijul repository", self.http(f"/repos/{self.name}/history")[1])
        for words in [("ci", "run", self.name), ("repo", "set", self.name, "--protect", "main")]:
            self.assertIn("Pijul repository", cluster.cli(*words, code=2))
        cluster.cli("repo", "issue", "create", "A typo", "--repo", self.name)
        self.assertIn("A typo", self.http(f"/repos/{self.name}/issues")[1])
        cluster.cli("repo", "rm", self.name, "--yes")
        cluster.cli("repo", "create", self.name)
        self.assertIn("is a git repository", cluster.cli("repo", "pijul-url", self.name, code=2))

    def test_a_repository_is_cleared_removed_and_restored(self):
        cluster.cli("repo", "clear", self.name, "--yes")
        self.assertEqual(Clone(self.url(1)).files(), {})
        self.work("push", "-a")
        archive, saved = cluster.folder() / "backup", self.work.files()
        cluster.cli("backup", "create", archive)
        self.work.record("after")
        self.work("push", "-a")
        caches = self.caches()
        content = cluster.json("sql", "table", "rows", "repos", self.name)["items"][0]["content_id"]
        self.assertIn(content, cluster.cli("sql", "table", "rows", "pijul_log"))
        cluster.cli("repo", "rm", self.name, "--yes")
        eventually(lambda: content not in cluster.cli("sql", "table", "rows", "pijul_log") and not any(map(os.path.exists, caches)))
        # It is refused until the last rows are deleted.
        eventually(lambda: cluster.cli("restore", archive, "--only", f"repo:{self.name}", code=None))
        self.assertEqual(Clone(self.url()).files(), saved)
        self.work("push", "-a")
        self.assert_cloned()


class Bare(Nodes):
    program = "aspen"

    def form(self):
        self.env |= {"PATH": str(PROGRAMS), "ASPEN_TICKET": "node/cluster-ticket.txt"}
        self.launch(0, ["aspen", "start", "--data-dir", "node", "--http-port", 0, "--bind-port", 0], "serving")
        eventually(lambda: self.cli("kv", "set", "alive", "yes", code=None))


class WithoutPijul(unittest.TestCase):
    def test_the_node_says_how_to_get_it(self):
        with Bare(1) as node:
            self.assertIn("cargo install pijul", node.cli("repo", "create", "team/notes", "--pijul", code=9))


if __name__ == "__main__":
    unittest.main()
