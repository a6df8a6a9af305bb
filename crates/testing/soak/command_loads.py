"""Loads through the command line. Each command is a new client of the mesh, with a new identity."""

import json
import subprocess
import time
from pathlib import Path

from load import Load, Slots, expect, noise
from members import STEADY, TIMEOUT_SECONDS, Failed, NotFound


def soon(look):
    """The first true result of a function, for effects that follow their cause a moment later."""
    end = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < end:
        try:
            if found := look():
                return found
        except NotFound:
            pass
        time.sleep(0.5)
    raise Failed("the effect has not arrived")


class Coordination(Load):
    """Locks and instances of a service with new names, a queue, and a counter."""

    def prepare(self):
        self.count = 0
        self.follow("queue", "dequeue", "items", "--wait", "--forever", "--", "true")

    def step(self, number):
        self.cli("lock", "acquire", f"locks/{number}", "--", "true")
        self.cli("service", "register", "api", "--address", f"host-{number}:80", "--ttl", "20s")
        self.cli("queue", "enqueue-batch", "items", *(noise(100) for _ in range(5)))
        count = int(self.cli("coord", "counter", "incr", "steps"))
        # A failed step may have counted too.
        expect(self.count < count <= number + 1, True)
        self.count = count

    def verify(self):
        soon(lambda: not self.json("queue", "peek", "items", "--all")["items"])


class Jobs(Load):
    """Jobs from a client, a schedule and a hook."""

    per_second = 0.5

    def prepare(self):
        self.follow("job", "worker", "start", "--type", "echo", "--", "cat")
        self.cli("job", "schedule", "create", "beat", "--every", "2s", "--type", "echo")
        self.cli("hook", "create", "soak", "--on", "kv:hooked/*", "--job", "echo")

    def step(self, number):
        value = noise(100)
        self.cli("kv", "set", "hooked/key", value)
        job = self.cli("job", "submit", "echo", "--data", json.dumps(value), "--idempotency-key", value).strip()
        expect(value in self.cli("--json", "job", "wait", job), True)


class Git(Slots):
    """Pushes to a few branches, which starts pipelines, and edits an issue. Git never drops these commits."""

    per_second, slots = 0.1, 2
    PIPELINE = {"triggers": {"refs": "b*"}, "stages": [{"name": "all", "jobs": [{"name": "test", "script": "true"}]}]}

    def prepare(self):
        self.cli("repo", "create", "soak/app")
        self.cli("repo", "issue", "create", "first", "--repo", "soak/app")
        self.url = f"https://git:{self.cluster.token}@127.0.0.1:{self.cluster.ports['http', STEADY]}/git/soak/app.git"
        (self.cluster.home / "app/.aspen").mkdir(parents=True)
        (self.cluster.home / "app/.aspen/ci.json").write_text(json.dumps(self.PIPELINE))
        self.git("init")
        self.git("add", ".")
        self.follow("job", "worker", "start", "--allow-shell", "--sandbox", "none")

    def git(self, *words):
        return self.cluster.run("git", "-C", "app", "-c", "user.name=Soak", "-c", "user.email=soak@test", *words)

    def write(self, slot, value):
        commit = self.git("commit-tree", self.git("write-tree").strip(), "-m", value).strip()
        self.git("push", "--force", self.url, f"{commit}:refs/heads/b{slot}")
        self.cli("repo", "issue", "set", "1", "--title", value, "--repo", "soak/app")

    def read(self, slot):
        self.git("fetch", self.url, f"b{slot}")
        return self.git("log", "-1", "--format=%s", "FETCH_HEAD").strip()


class Daemons(Load):
    """A daemon counts the events of a log. It must count each event once."""

    def prepare(self):
        for log in ["clicks", "totals"]:
            self.cli("log", "create", log, "--keep-events", 2000)
        self.cli("daemon", "run", "native:counter", "--name", "soak", "--input", "clicks", "--output", "totals")

    def step(self, number):
        count = self.json("log", "append", "clicks", *range(50))["first"] + 50
        total = soon(lambda: self.cli("log", "tail", "totals", "--from", count - 1, "--count", 1))
        expect(int(total), count)


class Blobs(Slots):
    value_bytes = 100_000

    def prepare(self):
        self.hashes = {}

    def write(self, slot, value):
        new = self.cli("blob", "put", "-", "--name", f"file-{slot}", input=value).strip()
        old, self.hashes[slot] = self.hashes.get(slot), new
        if old:
            self.cli("blob", "unpin", old)

    def read(self, slot):
        return self.cli("blob", "get", self.hashes[slot])


class Channels(Load):
    """A subscriber and a publisher meet in a channel with a new name."""

    def step(self, number):
        channel = f"room/{number}"
        words = ["aspen", "channel", "sub", channel, "--count", "1"]
        options = {"env": self.cluster.env, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        with subprocess.Popen(words, start_new_session=True, **options) as subscriber:
            try:
                self.cli("channel", "pub", channel, "hello", "--wait", "20s")
                if subscriber.communicate(timeout=TIMEOUT_SECONDS)[0] != b"hello\n":
                    raise Failed("the event has not arrived")
            finally:
                subscriber.kill()


class Documents(Slots):
    """A document keeps its history, so each round replaces it by a document with a new name."""

    def prepare(self):
        self.names = {}

    def write(self, slot, value):
        new = f"soak/{value[:16]}"
        self.cli("doc", "create", new)
        self.cli("doc", "set", new, "title", value, "--text")
        old, self.names[slot] = self.names.get(slot), new
        if old:
            self.cli("doc", "rm", old, "--yes")

    def read(self, slot):
        return self.cli("doc", "get", self.names[slot], "title").strip().strip('"')


class Federation(Load):
    """The cluster follows its own keys, over a real session."""

    def prepare(self):
        invitation = self.cli("federation", "share", "itself", "--keys", "shared/")
        self.cli("federation", "follow", "-", "--as", "itself", "--under", "followed/", input=invitation)

    def step(self, number):
        value = noise(100)
        self.cli("kv", "set", "shared/key", value)
        soon(lambda: self.cli("kv", "get", "followed/shared/key").strip() == value)


class Volumes(Slots):
    value_bytes = 100_000

    def prepare(self):
        self.cli("volume", "create", "soak")

    def write(self, slot, value):
        self.cli("volume", "put", "soak", f"file-{slot}", input=value)

    def read(self, slot):
        return self.cli("volume", "get", "soak", f"file-{slot}")


class Indexes(Slots):
    """Keys with an index for SQL. The nodes maintain it without the engine."""

    def prepare(self):
        self.cli("sql", "index", "create", "soak", "--prefix", "rows/", "--field", "text")

    def write(self, slot, value):
        self.cli("kv", "set", f"rows/{slot}", json.dumps({"text": value}))

    def read(self, slot):
        return json.loads(self.cli("kv", "get", f"rows/{slot}"))["text"]


class Backups(Load):
    """The leader makes a backup each minute, and keeps two."""

    per_second = 1 / 60

    def prepare(self):
        self.archive, self.seen = self.cluster.home / "archive", set()
        self.cli("backup", "schedule", "create", self.archive, "--cron", "* * * * *", "--keep", 2)

    def step(self, number):
        # The first step comes before the first backup.
        if number:
            ids = {backup["id"] for backup in self.json("backup", "ls", self.archive)["items"]}
            if ids <= self.seen:
                raise Failed("there is no new backup")
            self.seen = ids


class Queries(Load):
    needs_full_build = True

    def step(self, number):
        expect(self.cli("sql", "--csv", f"SELECT {number} AS n, count(*) > 0 FROM kv").split()[-1], f"{number},true")


class Plugins(Load):
    needs_full_build = True

    def prepare(self):
        build = Path(__file__).parents[3] / "examples/plugins/build"
        self.cli("plugin", "install", subprocess.check_output([build, "kv-counter"], text=True).strip())

    def step(self, number):
        self.cli("plugin", "call", "kv-counter", "increment", '{"name": "soak"}')


ALL = [Coordination, Jobs, Git, Daemons, Blobs, Channels, Documents, Federation, Volumes, Indexes, Backups]
ALL += [Queries, Plugins]
