"""Nix itself uploads, substitutes and builds."""

import json
import os
import platform
import signal

from cluster import PACKAGES, Case, Machine, path_hash
from nodes import eventually


class Clients(Case):
    def test_each_compression_at_each_member(self):
        for at, name in enumerate(["xz", "zstd", "none"]):
            path = self.writer().upload(name, f"{self.cache.urls[at]}?compression={name}")
            self.assertEqual(self.reader().substitute(name, self.cache.urls[at - 1]), path)
        writer = self.writer()
        error = writer.run("nix", "copy", "--to", f"{self.cache.urls[0]}?compression=bzip2", writer.build("b"), code=1)
        self.assertIn("unknown compression", error)

    def test_real_folders_and_derivations_keep_their_content_addresses(self):
        writer, url = self.writer(), self.cache.urls[0]
        folder = writer.run("nix-store", "--add", "/usr/share/git-core", "/usr/bin/nix").split()
        derivation = writer.run("nix-store", "--query", "--deriver", writer.build("a")).strip()
        writer.run("nix", "copy", "--all", "--to", url)
        # This machine trusts no key.
        reader = Machine(self.it, self.cache.reader)
        reader.run("nix", "copy", "--from", url, *folder)
        reader.run("nix-store", "--verify", "--check-contents")
        self.assertIn(b"CA: text:", self.cache.get(f"{derivation[11:43]}.narinfo")[1])

    def test_nix_shows_why_a_large_upload_is_rejected(self):
        self.cache.cli("cache set", "--max-path-size", "1MB")
        (self.it.home / "large").write_bytes(os.urandom(20 << 20))
        for machine, why in [(self.reader(), "nix-write"), (self.writer(), "--max-path-size")]:
            path = machine.run("nix-store", "--add", "large").strip()
            self.assertIn(why, machine.run("nix", "copy", "--to", f"{self.cache.urls[1]}?compression=none", path, code=1))

    def test_a_public_cache_needs_no_token(self):
        self.writer().upload("a", self.cache.urls[0])
        self.assertNotIn("copying", Machine(self.it, key=self.cache.key).substitute("a", self.cache.urls[1], code=1))
        self.cache.cli("cache set", "--public")
        Machine(self.it, key=self.cache.key).substitute("a", self.cache.urls[1])

    def test_a_new_key_signs_old_paths_and_the_old_key_no_new_paths(self):
        url = self.cache.urls[1]
        self.writer().upload("old", url)
        key = self.cache.cli("cache rotate", "--yes")["public_key"]
        self.writer().upload("new", url)
        self.reader(key).substitute("old", url)
        self.reader(key).substitute("new", url)
        self.reader().substitute("old", url)
        self.assertIn("sign", self.reader().substitute("new", url, code=1))

    def test_the_last_two_keys_sign(self):
        self.writer().upload("a", self.cache.urls[1])
        for key in [self.cache.cli("cache rotate", "--yes")["public_key"] for _ in range(2)]:
            self.reader(key).substitute("a", self.cache.urls[1])

    def test_the_next_cache_of_a_name_inherits_nothing(self):
        url = self.cache.urls[1]
        self.writer().upload("a", url)
        self.cache.cli("cache rm", "--yes")
        key = self.cache.cli("cache create")["public_key"]
        self.assertEqual(self.cache.names(), [])
        self.writer().upload("a", url)
        self.reader(key).substitute("a", url)
        self.assertIn("sign", self.reader().substitute("a", url, code=1))

    def test_the_uploader_substitutes_its_own_upload_after_a_refresh(self):
        machine, url = Machine(self.it, self.cache.writer, self.cache.key), self.cache.urls[0]
        machine.run("nix-store", "--delete", machine.upload("a", url))
        machine.build("a", "--refresh", "--max-jobs", 0, "--substitute", "--substituters", url)


class SilentMember(Case):
    def test_the_printed_settings_survive_a_silent_member(self):
        path, reader = self.writer().upload("a", self.cache.urls[0]), Machine(self.it, self.cache.reader)
        lines = self.cache.cli("cache show", code=0).split("\n\n")[-1]
        reader.env["NIX_CONFIG"] += f"\n{lines}"
        silent = self.it.nodes[self.cache.urls.index(self.cache.cli("cache show")["urls"][0])]
        silent.send_signal(signal.SIGSTOP)
        self.addCleanup(silent.send_signal, signal.SIGCONT)
        eventually(lambda: self.it.cli("kv", "set", "alive", "yes", code=None))
        # Without the settings, each of five attempts waits for minutes.
        reader.run("timeout", "300", "nix-store", "--realise", path)


class Outages(Case):
    def test_members_die(self):
        cache, absent = self.cache, f"{path_hash('absent')}.narinfo"
        known = f"{self.writer().upload('a', cache.urls[0])[11:43]}.narinfo"
        before = cache.get(known)
        self.it.kill(0)
        eventually(lambda: cache.get(absent)[0] == 404)
        self.reader().substitute("a", *cache.urls)
        self.writer().upload("b", cache.urls[2])
        self.it.kill(2)
        # The lease of a leader ends a moment later.
        eventually(lambda: cache.get(absent)[0] != 404)
        for file in [absent, known, "nix-cache-info", "nar/0.nar.xz"]:
            self.assertEqual(cache.get(file)[0], 503, file)
        # This member has missed the second upload.
        self.it.start(0)
        self.assertEqual(eventually(lambda: (it := cache.get(known, at=0))[0] != 503 and it), before)
        self.reader().substitute("b", cache.urls[0])


class Builds(Case):
    # Tests do not use the internet.
    OFFLINE = "substituters ="

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.it.launch("worker", ["aspen", "job", "worker", "start", "--allow-shell", "--allow-network"], r"\S")

    def write_source(self, salt):
        folder, app = self.it.home / self.cache.name, f"({PACKAGES.replace('SALT', salt)})"
        system = f'"{platform.machine()}-linux"'
        (folder / ".aspen").mkdir(parents=True, exist_ok=True)
        (folder / "flake.nix").write_text(f"{{ outputs = {{ self }}: {{ packages.{system}.app = {app} {system}; }}; }}")
        (folder / "default.nix").write_text(f"{app} {system}")
        return folder

    def test_a_job_builds_and_the_next_job_reads_the_cache(self):
        folder = self.write_source("job")
        (folder / "result").symlink_to("/nix/store/of-an-earlier-build")
        self.it.cli("secret", "put", "nix/job", f"nix_token={self.cache.writer}")

        def build(*words, code=0):
            words = ["--cache", self.cache.name, "--source", folder, "--env", f"NIX_CONFIG={self.OFFLINE}", *words]
            out = self.it.run("sh", "-c", 'aspen nix build "$@" 2>&1; echo "exit $?"', "-", *words)
            self.assertIn(f"exit {code}\n", out)
            return out

        self.assertIn("cannot upload", build(".#app", code=1))
        self.assertIn("does not provide", build(".#other", "--secrets", "nix/job", code=1))
        build(".#app", "--secrets", "nix/job", "--no-upload")
        self.assertEqual(self.cache.names(), [])
        self.assertIn("making app", build(".#app", "--secrets", "nix/job"))
        self.assertEqual(self.cache.names(), ["app", "lib"])
        self.assertNotIn("making", build("--file", "default.nix", "--secrets", "nix/job"))
        self.reader().substitute("job", self.cache.urls[1])

    def test_a_job_uploads_what_only_the_build_needs(self):
        folder = self.it.home / self.cache.name
        folder.mkdir()
        self.it.cli("secret", "put", "nix/tools", f"nix_token={self.cache.writer}")

        def build(tool, script):
            make = 'name: text: derivation { inherit name; system = builtins.currentSystem; builder = "/bin/sh"; args = [ "-c" "echo making $name; ${text}" ]; }'
            (folder / "default.nix").write_text(f'let make = {make}; in make "app" ": ${{make "{tool}" "echo > $out"}}; {script}"')
            words = ["--cache", self.cache.name, "--source", folder, "--env", f"NIX_CONFIG={self.OFFLINE}", "--secrets", "nix/tools"]
            return self.it.run("sh", "-c", 'aspen nix build "$@" 2>&1; echo "exit $?"', "-", *words, "--file", "default.nix")

        self.assertRegex(build("tool", "echo 1 > $out"), "(?s)making tool.*exit 0")
        second = build("tool", "echo 2 > $out")
        self.assertRegex(second, "(?s)making app.*exit 0")
        self.assertNotIn("making tool", second)
        self.assertNotIn("exit 0", build("other", "false"))
        self.assertEqual(self.cache.names(), ["app", "app", "other", "tool"])

    def test_a_job_gets_what_local_nix_reads(self):
        root, machine = self.it.home / "mono", Machine(self.it)
        (root / "sub").mkdir(parents=True)
        script = 'echo ${self} ${self.rev or "dirty"} ${toString self.lastModified} > $out; /bin/ls -A /job/work/sub'
        app = f'name = "app"; system = "{platform.machine()}-linux"; builder = "/bin/sh"; args = [ "-c" "{script}" ];'
        (root / "sub/flake.nix").write_text(f"{{ outputs = {{ self }}: {{ app = derivation {{ {app} }}; }}; }}")
        build = f"aspen nix build --cache {self.cache.name} --no-upload --env 'NIX_CONFIG={self.OFFLINE}'"

        def shell(text, **options):
            return machine.run("sh", "-ec", f"cd {root}; {text}", **options)

        commit = "git -c user.name=Ada -c user.email=ada@example.com commit --allow-empty -m Build"
        shell(f"echo .env | tee .gitignore sub/.env; ln -s /etc link; git init; git add .; {commit}; {commit}; git worktree add ../tree")
        for step, target in [("cd sub", "."), ("cd ../tree", "$PWD/sub"), ("date >new; git add new; cd ../tree", "../mono/sub")]:
            local, out = shell(f"{step}; nix eval --raw {target}#app.outPath; echo; {build} {target}#app 2>&1").split("\n", 1)
            self.assertIn(local, out)
            self.assertIn("app> flake.nix", out)
            self.assertNotIn(".env", out)
        for words in ["path:.#app", "git+file://$PWD#app", "--file ../tree/sub/flake.nix", "./sub#app ../tree/sub#app"]:
            self.assertIn("cannot send the source", shell(f"{build} {words}", code=2))

    def test_only_a_protected_branch_fills_the_cache(self):
        self.cache.cli("cache set", "--public")
        self.it.cli("repo", "create", "team/app")
        self.it.cli("repo", "set", "team/app", "--protect", "main")
        self.it.cli("secret", "put", "ci/team/app/nix", f"nix_token={self.cache.writer}")
        runs = iter(range(1, 9))

        def push(branch, salt, status="success", **job):
            folder, run = self.write_source(salt), f"team/app/{next(runs)}"
            job = {"name": "app", "secrets": "nix", "nix": {"cache": self.cache.name, "build": ".#app"}} | job
            file = {"triggers": {"refs": "*"}, "env": {"NIX_CONFIG": self.OFFLINE}, "stages": [{"name": "all", "jobs": [job]}]}
            (folder / ".aspen/ci.json").write_text(json.dumps(file))
            remote = f"https://127.0.0.1:{self.it.ports[0]}/git/team/app.git"
            for words in ["init", "add .", "commit --allow-empty -m Build", f"push {remote} HEAD:refs/heads/{branch}"]:
                self.it.run("git", "-C", folder, "-c", "user.name=Ada", "-c", "user.email=ada@example.com", *words.split())
            eventually(lambda: self.it.cli("ci", "show", run, code=None))
            out = self.it.cli("ci", "logs", run, "--follow", code=None) + self.it.cli("ci", "show", run, code=None)
            self.assertIn(status, out)
            return out

        self.assertIn("making app", push("main", "main"))
        self.reader().substitute("main", self.cache.urls[1])
        self.assertNotIn("making", push("side", "main"))
        self.assertIn("making app", push("side", "side"))
        self.assertIn("cannot upload", push("side", "poison", "failed", env={"NIX_CACHE_UPLOAD": "true"}))
        self.assertEqual(self.cache.names(), ["app", "lib"])
        self.assertRegex(push("side", '${toString self.lastModified}-${self.rev} >&2; echo'), r"lib> [01]-[0-9a-f]{40}")
        self.assertIn("does not exist", push("side", "side", "failed", nix={"cache": "none"}))
