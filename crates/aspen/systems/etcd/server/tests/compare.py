"""Runs the same commands against etcd and against Aspen, and compares the answers.

    compare.py ETCD_PORT ASPEN_PORT

The commands are in compare.txt. Ids, times and headers are masked. Revisions of keys are compared by their order, since
those of Aspen have gaps.
"""

import base64
import json
import os
import re
import subprocess
import sys
import time
import urllib.error
import urllib.request

LIMIT = 20
REVISIONS = ("create_revision", "mod_revision", "compact_revision")
IDS = ("cluster_id", "member_id", "raft_term", "revision", "ID", "lease", "rev")
TEXTS = (
    (r"remaining\(\d+s\)", "remaining"),
    (r"took = \S+", "took"),
    (r"127.0.0.1:\d+", "<address>"),
    (r"compacted revision \d+", "compacted"),
    (r"\b[0-9a-f]{14,16}\b", "<id>"),
    (r"^(json: cannot|unknown value|invalid type|unexpected EOF|EOF while).*", "<malformed>"),
)


class Server:
    """One of the two servers, with the names that commands have given to its revisions and leases."""

    def __init__(self, port):
        self.address = f"127.0.0.1:{port}"
        self.names = {}
        self.revisions = {0}

    def etcdctl(self, line, text="", lines=0):
        """The exit code and what was printed. With `lines`, the command is ended after so many."""
        env = {**os.environ, "ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": self.address}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        process = subprocess.Popen(["bash", "-c", f"exec etcdctl {line}"], env=env, text=True, **pipes)
        if lines:
            killer = subprocess.Popen(["sh", "-c", f"sleep {LIMIT}; kill {process.pid}"])
            out = "".join(process.stdout.readline() for _ in range(lines))
            killer.kill()
            killer.wait()
            process.kill()
            process.communicate()
            return [0, out]
        out, err = process.communicate(text, timeout=LIMIT)
        # Before its last line, etcdctl logs attempts with addresses and times.
        last = [line for line in err.splitlines() if line and not line.startswith("{")][-1:]
        return [process.returncode, out, *last]

    def post(self, path, body, lines=0):
        """The HTTP status and the answer of the JSON gateway; with `lines`, so many lines of a stream."""
        request = urllib.request.Request(f"http://{self.address}{path}", (body or "{}").encode())
        try:
            with urllib.request.urlopen(request, timeout=LIMIT) as answer:
                read = b"".join(answer.readline() for _ in range(lines)) if lines else answer.read()
                return [answer.status, read.decode()]
        except urllib.error.HTTPError as error:
            # etcd 3.5 answers 400 where 3.4 answers 412.
            return [400 if error.code == 412 else error.code, error.read().decode()]
        except OSError as error:
            return [0, f"no answer: {error}"]

    def run(self, line, **options):
        line = re.sub(r"\{(\w+)\}", lambda name: str(self.names[name[1]]), line)
        if line.startswith("/"):
            return self.post(*(line + " ").split(" ", 1), **options)
        return self.etcdctl(line, **options)

    def learn(self, name, answer):
        """Remembers what a command has printed: a lease, or a field of a JSON answer."""
        if lease := re.search(r"lease (\w+) granted", answer[1]):
            self.names[name] = lease[1]
            return
        found = json.loads(answer[1])
        self.names[name] = found.get("ID") or found.get("key") or found["header"]["revision"]

    def see(self, value):
        """Collects the revisions of keys in an answer."""
        if isinstance(value, dict):
            self.revisions |= {int(number) for key, number in value.items() if key in REVISIONS}
            value = list(value.values())
        for inner in value if isinstance(value, list) else []:
            self.see(inner)

    def mask(self, value, key=""):
        """An answer in which only that is left in which the servers may not differ."""
        if isinstance(value, dict):
            return {name: self.mask(inner, name) for name, inner in value.items()}
        if isinstance(value, list):
            return [self.mask(inner, key) for inner in value]
        if key in REVISIONS:
            return type(value)(f"{sorted(self.revisions).index(int(value))}")
        if key == "key" and isinstance(value, str):
            return self.masked(base64.b64decode(value).decode())
        return type(value)("1") if key in IDS and value else self.masked(value)

    def masked(self, part):
        """A text with its ids and times masked."""
        for pattern, mask in TEXTS if isinstance(part, str) else ():
            part = re.sub(pattern, mask, part)
        return part


def parsed(answer):
    """The JSON values of an answer, one a line; `None` if it is something else."""
    try:
        values = [json.loads(line) for line in answer[1].splitlines()]
    except ValueError:
        return None
    return values if values and isinstance(values[0], dict) else None


def commands():
    """Each command with its options, and the name of what it prints."""
    with open(os.path.join(os.path.dirname(__file__), "compare.txt"), encoding="utf-8") as file:
        lines = [line.rstrip("\n") for line in file if line.strip() and not line.startswith("#")]
    for line in lines:
        name, options = None, {}
        if found := re.match(r"(\w+) = (.*)", line):
            name, line = found.groups()
        if found := re.match(r"(.*) <<< '(.*)'$", line):
            line, options["text"] = found[1], found[2].replace("\\n", "\n")
        if found := re.match(r"(.*) until (\d+)$", line):
            line, options["lines"] = found[1], int(found[2])
        yield name, line, options


def main():
    servers = [Server(port) for port in sys.argv[1:3]]
    results, begun = [], time.monotonic()
    for name, line, options in commands():
        answers = [server.run(line, **options) for server in servers]
        for server, answer in zip(servers, answers):
            if name:
                server.learn(name, answer)
            server.see(parsed(answer))
        results.append((line, answers))
    failed = 0
    for line, answers in results:
        seen = []
        for server, answer in zip(servers, answers):
            values = parsed(answer)
            seen.append([answer[0], server.mask(values)] if values else [*map(server.masked, answer)])
        if seen[0] != seen[1]:
            failed += 1
            print(f"{line}\n    etcd:  {seen[0]}\n    aspen: {seen[1]}")
    print(f"{len(results) - failed} commands passed, {failed} failed in {time.monotonic() - begun:.0f} s")
    sys.exit(failed > 0)


main()
