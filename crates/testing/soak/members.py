"""Three members with tokens, TLS and short retentions, and the faults that they meet."""

import contextlib
import itertools
import random
import re
import signal
import socket
import ssl
import subprocess

from nodes import Nodes, eventually

# The node that no fault harms. Its memory shows leaks that a restart would hide.
STEADY = 1
PORTS = ["bind", "http", "s3", "etcd", "nats", "dns"]
RETENTIONS = {
    "ASPEN_HISTORY_REVISIONS": "2000",
    "ASPEN_JOB_RETENTION": "1m",
    "ASPEN_FAILED_JOB_RETENTION": "1m",
    "ASPEN_BLOB_RETENTION": "1m",
    "ASPEN_SECRETS_AUDIT_MIB": "1",
}
TIMEOUT_SECONDS = 40


class Failed(Exception):
    """An operation has failed. It may still have had its effect."""


class NotFound(Failed):
    """The cluster says that the thing does not exist."""


def is_free(port):
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        try:
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


class Members(Nodes):
    program = "aspen"

    def __init__(self, output):
        super().__init__(3)
        self.output, self.numbers = output, [1, 2, 3]
        self.env |= RETENTIONS
        # Below the range of outgoing connections, which could take the port of a killed node.
        free = filter(is_free, itertools.count(random.randrange(10_000, 30_000)))
        self.ports = {(name, number): next(free) for number in self.numbers for name in PORTS}

    def form(self):
        for number in self.numbers:
            flags = ["--data-dir", f"n{number}", "--host", "127.0.0.1", "--machine", f"m{number}"]
            flags += [f"--{name}-port={self.ports[name, number]}" for name in PORTS]
            if number == STEADY:
                self.cli("login", self.start(number, ["init", *flags], r"aspen-login-\S+"))
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.start(number, ["join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: sum(it["is_voter"] for it in self.json("cluster", "status")["items"]) == self.count)
        authority = self.home / "ca.pem"
        authority.write_text(self.cli("cluster", "authority"))
        self.tls = ssl.create_default_context(cafile=authority)
        self.env["GIT_SSL_CAINFO"] = str(authority)
        self.token = self.cli("token", "create", "soak", "--role", "admin").strip()

    def spawn(self, *words, **options):
        # Ctrl-C must reach only the harness, which then checks the data and reports.
        return super().spawn(*words, start_new_session=True, **options)

    def start(self, number, words, ready):
        """Starts a node, and returns what it prints once it is ready. Its log has all of its lives."""
        log = self.output / f"node-{number}.log"
        with log.open("a") as out:
            begin = out.tell()
            node = self.nodes[number] = self.spawn("aspen", *words, stdout=out, stderr=out)

        def printed():
            assert node.poll() is None, f"node {number} has not started; see {log}"
            return re.search(ready, log.read_bytes()[begin:].decode(errors="replace"))

        return eventually(printed)[0]

    def run(self, *words, input=None):
        """The output of a command."""
        words = list(map(str, words))
        options = {"env": self.env, "cwd": self.home, "timeout": TIMEOUT_SECONDS, "start_new_session": True}
        done = subprocess.run(words, input=input or "", capture_output=True, text=True, **options)
        if done.returncode:
            error = NotFound if done.returncode == 3 else Failed
            raise error(f"{' '.join(words[:4])}: {(done.stderr or done.stdout).strip()[-300:]}")
        return done.stdout

    def ended(self):
        """The nodes that do not run."""
        return [number for number, node in self.nodes.items() if node.poll() is not None]

    def leader(self):
        leaders = [it["machine"] for it in self.json("cluster", "status")["items"] if it["is_leader"]]
        return int(leaders[0][1:]) if leaders else None

    def make_leader(self, number):
        def leads():
            with contextlib.suppress(Failed, subprocess.TimeoutExpired):
                if self.leader() == number:
                    return True
                self.cli("cluster", "transfer-leader", "--to", f"m{number}")
            return False

        eventually(leads)

    def harm(self, turn, wait):
        """Kills or suspends a node until `wait` returns. Successive turns have all kinds of faults."""
        number = [2, 3][turn % 2]
        kills = turn // 2 % 2 == 0
        leads = turn % 5 == 2
        if leads:
            self.make_leader(number)
        if kills:
            self.kill(number)
            wait()
            self.start(number, ["start", "--config", f"n{number}/node.toml", "--data-dir", f"n{number}"], "serving")
        else:
            self.nodes[number].send_signal(signal.SIGSTOP)
            wait()
            self.nodes[number].send_signal(signal.SIGCONT)
        # Much work runs only on the leader, and its leaks must show on the node that is judged.
        self.make_leader(STEADY)
        return f"{'killed' if kills else 'suspended'} node {number}{', the leader' if leads else ''}"
