"""A cluster from `aspen init` in a network namespace."""

import re

from nodes import Nodes, eventually


class Cluster(Nodes):
    program = "aspen"

    def __init__(self, name, count, namespace, host, port=4700):
        super().__init__(count)
        self.name, self.host, self.port, self.prefix = name, host, port, ("ip", "netns", "exec", namespace)

    def form(self):
        for number in range(self.count):
            flags = ["--data-dir", f"n{number}", "--host", self.host, "--machine", f"m{number}"]
            flags += ["--bind-port", self.port + number, "--http-port", self.port + number]
            if number == 0:
                self.cli("login", self.launch(0, ["aspen", "init", *flags], r"aspen-login-\S+"))
                self.recovery_key = eventually(lambda: re.search(r"aspen-recovery-\S+", (self.home / "0.log").read_text()))[0]
            else:
                invitation = re.search(r"aspen-invite-\S+", self.cli("cluster", "invite"))[0]
                self.launch(number, ["aspen", "join", invitation, *flags], "until Ctrl-C")
        eventually(lambda: sum(node["is_voter"] for node in self.json("cluster", "status")["items"]) == self.count)
        self.cli("federation", "name", self.name)

    def restart(self):
        """Kills all nodes at once, and starts them again."""
        for number in self.nodes:
            self.kill(number)
        for number in self.nodes:
            self.launch(number, ["aspen", "start", "--config", f"n{number}/node.toml", "--data-dir", f"n{number}"], "serving")

    def follow(self, source, shared, *options, **env):
        invitation = source.cli("federation", "share", self.name, *shared.split())
        self.cli("federation", "follow", "-", *options, input=invitation, **env)

    def source(self, source):
        # Nodes that have just started may have no leader yet.
        sources = eventually(lambda: self.json("federation", "status", code=None).get("sources"))
        return next(it for it in sources if it["name"] == source.name)

    def load(self, values):
        self.cli("--timeout", "10m", "kv", "import", "-", input="".join(f"{key}={value}\n" for key, value in values.items()))

    def keys(self, prefix):
        return {it["key"]: it["value"] for it in self.json("kv", "ls", prefix, "--all")["items"]}
