"""The scenarios of docs/acceptance.md that need a firewall, other programs or much time.

The suite `scenarios` runs them in a network namespace of their own.
"""

import json
import os
import pty
import random
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[5]
sys.path.append(str(ROOT / "crates/testing"))
from nodes import PROGRAMS, Nodes, eventually

TARGET = PROGRAMS.parent
COUNTER = ROOT / "crates/net/compute/daemon/fixtures/counter.wat"
PORT = 5000
MB = 1_000_000
PIPES = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)


class Mesh(Nodes):
    """Node N has the port PORT + N, and joins the node before it."""

    program = "aspen"

    def __init__(self, count, *flags):
        super().__init__(count)
        self.flags, self.places = flags, {}
        self.env["ASPEN_CONTEXT"] = "mesh"

    def form(self):
        for number in range(self.count):
            self.start(number)
        self.ids = [self.ask(number, "mesh status")["node"] for number in range(self.count)]
        self.heal()

    def start(self, number):
        words = f"aspen --identity {number} mesh start --no-lan --listen 127.0.0.1:{PORT + number}".split()
        words += ["--join", self.places[number - 1]] if number else []
        self.places[number] = self.launch(number, [*words, *self.flags], r"\w+@127\S+")

    def heal(self):
        """Waits until each node knows all others and calls the mesh healthy."""
        for number in range(self.count):
            eventually(lambda: len(self.ask(number, "blob status")) == self.count)
            eventually(lambda: self.ask(number, "mesh health", code=None)["status"] == "healthy")

    def at(self, number, line, **options):
        return self.cli("--node", number, *line.split(), **options)

    def ask(self, number, line, **options):
        """The document of a command, or the items of a list."""
        document = json.loads(self.at(number, f"--json --timeout 1m {line}", **options))
        return document.get("items", document)

    def events(self, number, log):
        return self.at(number, f"--timeout 1m log tail {log} --from 0 --end").split()


def firewall(*rules):
    """Replaces all rules."""
    chain = "\n".join(["type filter hook input priority 0", *rules])
    script = f"table inet test\ndelete table inet test\ntable inet test {{\nchain input {{\n{chain}\n}}\n}}\n"
    subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)


def between(one, other, verdict):
    return [f"udp sport {PORT + a} udp dport {PORT + b} {verdict}" for a, b in [(one, other), (other, one)]]


def noise(length):
    return random.Random(length).randbytes(length // 2).hex()


class Scenarios(unittest.TestCase):
    def mesh(self, *arguments):
        return self.enterContext(Mesh(*arguments))

    def tearDown(self):
        firewall()

    def test_scenario_09_a_node_that_returns_gets_the_blob_that_it_has_missed(self):
        mesh, contents = self.mesh(3), noise(200_000)
        mesh.kill(2)
        stored = mesh.ask(0, "blob put - --name late", input=contents)
        mesh.start(2)
        eventually(lambda: mesh.ids[2] in mesh.at(0, "--json blob ls", code=None), seconds=300)
        mesh.kill(0)
        mesh.kill(1)
        self.assertTrue(mesh.at(2, f"blob get {stored['hash']}") == contents)

    def test_scenario_15_no_feature_changes_a_crate_with_messages(self):
        sources = {path: path.read_text() for path in ROOT.glob("crates/**/src/**/*.rs")}
        sandbox = ROOT / "crates/net/compute/wasm"
        for path, text in sources.items():
            pattern = r"net_wire|aspen_api|Serialize" if path.is_relative_to(sandbox) else r"cfg[^\n]*\bfeature *="
            self.assertNotRegex(text, pattern, path)
        self.assertIn("cfg(feature =", sources[sandbox / "src/lib.rs"])

    def test_scenario_16_each_benchmark_prints_its_number(self):
        for name in "caps-filter announce-apply relay-decide reroute log-append log-append-sync fold-query".split():
            printed = subprocess.check_output([PROGRAMS / "bench", name, "--quick", "--prepared"], text=True)
            self.assertGreater(json.loads(printed.splitlines()[-1])["ours"], 0, name)

    def test_scenario_16_calls_are_measured_over_1_3_and_5_hops(self):
        mesh = self.mesh(1)
        # The nodes form a line, and commands reach only the first node.
        links = [rule for number in range(4) for rule in between(number, number + 1, "accept")]
        firewall(*links, *(f"udp {end} {PORT + 1}-{PORT + 4} drop" for end in ["sport", "dport"]))
        for number in range(1, 5):
            mesh.start(number)
        eventually(lambda: max(route["hops"] for route in [{"hops": 0}, *mesh.ask(0, "mesh route ls")]) == 4)
        for hops, in_flight in [(1, 1), (1, 16), (1, 128), (3, 16), (5, 16)]:
            identity = mesh.places[hops - 1].split("@")[0]
            self.assertGreater(mesh.ask(0, f"mesh bench {identity} --time 300ms --in-flight {in_flight}")["calls_per_s"], 0)

    def test_scenario_21_typescript_reads_a_snapshot_of_the_tasks_of_python(self):
        write = "from aspen import blocking\nwith blocking.start() as node: node.tasks.create('Grüße')"
        read = """const node = await (await import("aspen-cluster")).start();
                  console.log((await node.tasks.find()).map((task) => task.title).join());
                  process.exit();"""
        with Mesh(1) as mesh:
            mesh.run(TARGET / "sdk-python/venv/bin/python", "-c", write)
            mesh.at(0, "mesh db snapshot all.ndb")
            snapshot = (mesh.home / "all.ndb").read_bytes()
        with Mesh(1) as mesh:
            (mesh.home / "all.ndb").write_bytes(snapshot)
            mesh.at(0, "mesh db restore all.ndb")
            (mesh.home / "node_modules").symlink_to(TARGET / "sdk-typescript/node_modules")
            self.assertEqual(mesh.run("node", "--input-type=module", "-e", read), "Grüße\n")

    def test_scenario_23_replicas_agree_after_their_leader_was_cut_off(self):
        mesh = self.mesh(3)
        mesh.ask(0, "log create chat --replicas 3")
        mesh.ask(0, "log append chat before")
        leader = mesh.ids.index(mesh.ask(0, "log show chat")["leader"])
        other = (leader + 1) % 3
        # This writer knows the leader already, so its next event reaches the leader's copy alone.
        writer = mesh.spawn("aspen", "--node", leader, "--timeout", "5s", "log", "append", "chat", **PIPES)
        print("early", file=writer.stdin, flush=True)
        eventually(lambda: "early" in mesh.events(other, "chat"))
        others = ", ".join(str(PORT + number) for number in range(3) if number != leader)
        firewall(f"udp dport {{ {others} }} drop")
        writer.communicate("minority\n")
        self.assertIn(writer.returncode, [6, 7])
        firewall(*(f"udp {end} {PORT + leader} drop" for end in ["sport", "dport"]))
        mesh.ask(other, "log append chat majority")
        firewall()
        mesh.heal()
        mesh.ask(leader, "log append chat after")
        eventually(lambda: [it["next"] for it in mesh.ask(other, "log show chat")["replicas"]] == [4, 4, 4])
        for number in range(3):
            self.assertEqual(mesh.events(number, "chat"), ["before", "early", "majority", "after"])

    def test_scenario_24_an_upload_that_was_killed_sends_only_the_rest(self):
        mesh, contents = self.mesh(1, "--compress-blobs=false"), noise(60 * MB)
        upload = mesh.spawn(*"aspen --node 0 blob put - --name film".split(), **PIPES)
        print(contents[: 50 * MB], end="", file=upload.stdin, flush=True)
        eventually(lambda: mesh.ask(0, "blob status")[0]["stored_bytes"] > 30 * MB)
        upload.kill()
        self.assertEqual(mesh.ask(0, "blob ls"), [])
        firewall(f"udp dport {PORT} quota over {45 * MB} bytes drop")
        stored = mesh.ask(0, "blob put - --name film", input=contents)
        self.assertTrue(mesh.at(0, f"blob get {stored['hash']}") == contents)

    def test_scenario_24_pressure_begins_at_85_percent_and_ends_below_70(self):
        mesh, hashes, seen = self.mesh(1, "--blob-space", "20MB", "--compress-blobs=false"), [], []
        for percent in [65, 15, 7]:
            hashes.append(mesh.ask(0, "blob put - --name part", input=noise(percent * MB // 5))["hash"])
            seen.append(mesh.ask(0, "blob status")[0]["pressure"])
        for _ in range(2):
            mesh.at(0, f"blob unpin {hashes.pop()}")
            mesh.at(0, "blob gc --yes --older-than 0s")
            seen.append(mesh.ask(0, "blob status")[0]["pressure"])
        self.assertEqual(seen, ["low", "low", "high", "high", "low"])

    def test_scenario_25_a_blob_goes_from_a_pipe_to_a_pipe_on_another_node(self):
        mesh, contents = self.mesh(2), noise(3 * MB)
        stored = mesh.ask(0, "blob put - --name dump --replicas 1", input=contents)
        self.assertTrue(mesh.at(1, f"blob get {stored['hash']}") == contents)

    def test_scenario_26_a_large_state_moves_under_load_and_outlives_its_host_in_one_chain(self):
        mesh, done = self.mesh(3), threading.Event()
        # The state is the total and 8,000 more bytes. The module refuses a shorter state.
        text = COUNTER.read_text()
        for old, new in [
            ("(call $answer (i32.const 7) (i32.const 9))",
             "(memory.copy (i32.const 300000) (i32.const 7) (i32.const 9)) (call $answer (i32.const 300000) (i32.const 8009))"),
            ("$len) (i32.const 8)", "$len) (i32.const 8008)"),
        ]:
            self.assertIn(old, text)
            text = text.replace(old, new)
        (mesh.home / "large.wat").write_text(text)
        first = mesh.ask(0, "daemon run large.wat --input clicks --output totals")
        target, third = ((mesh.ids.index(first["node"]) + step) % 3 for step in [1, 2])
        mesh.heal()

        def load():
            count = 0
            while not done.is_set():
                count += mesh.ask(third, "log append clicks" + " click" * 20)["appended"]
            return count

        def working_host():
            before = mesh.ask(third, "daemon show large")["next_output"]
            eventually(lambda: mesh.ask(third, "daemon show large")["next_output"] > before + 200)
            return mesh.ask(third, "daemon show large")["node"]

        appended = mesh.enter_context(ThreadPoolExecutor()).submit(load)
        mesh.callback(done.set)
        working_host()
        mesh.at(third, f"--timeout 1m daemon migrate large --to {mesh.ids[target]}")
        self.assertEqual(working_host(), mesh.ids[target])
        mesh.at(third, "log append daemon/large forged", code=5)
        mesh.kill(target)
        eventually(lambda: working_host() != mesh.ids[target])
        done.set()
        eventually(lambda: len(mesh.events(third, "totals")) >= appended.result())
        self.assertEqual(mesh.events(third, "totals"), [str(n + 1) for n in range(appended.result())])
        [chain] = mesh.ask(third, "mesh chain verify daemon/large")
        self.assertEqual((chain["identity"], chain["forks"]), (first["identity"], []))

    def test_scenario_28_a_quiet_mesh_does_nothing_and_wakes_no_follower(self):
        mesh = self.mesh(3)
        mesh.ask(0, f"daemon run {COUNTER} --input clicks --output totals")
        mesh.heal()

        def past():
            seen = mesh.ask(0, "top")
            return sorted(map(str, seen["actions"])), {log["name"]: log["next_event"] for log in seen["logs"]}

        def is_quiet():
            before = past()
            # Nodes look for work every 30 s.
            time.sleep(35)
            return past() == before

        eventually(is_quiet)
        before = past()
        mesh.at(0, "daemon stop counter")
        eventually(lambda: past() != before)

    def test_scenario_29_a_failure_a_timeout_and_a_no_have_their_exit_codes(self):
        mesh = self.mesh(1)
        mesh.at(0, "log append plain unsigned")
        mesh.at(0, "mesh chain verify plain", code=1)
        mesh.ask(0, f"daemon run {COUNTER} --input clicks")
        mesh.at(0, "admin enter-maintenance --drain-for 1s --force", code=7)
        keyboard, terminal = (self.enterContext(open(end, "r+b", buffering=0)) for end in pty.openpty())
        keyboard.write(b"n\n")
        question = mesh.spawn(*"aspen --node 0 log rm plain".split(), **PIPES | {"stdin": terminal})
        self.assertEqual(question.wait(), 8)
        self.assertEqual(mesh.events(0, "plain"), ["unsigned"])


if __name__ == "__main__":
    if os.getpid() != 1:
        sys.exit("these tests change the firewall, so they need namespaces of their own. Run cargo xtask test scenarios")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    unittest.main(verbosity=2)
