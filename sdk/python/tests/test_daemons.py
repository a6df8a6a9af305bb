"""Daemons lose no event to a bug, a stop or a restore."""

import collections
import dataclasses
import datetime
import decimal
import enum
import json
import signal
import subprocess
import sys
import tempfile
import unittest

import aspen
from aspen import _state, blocking
from nodes import FOLDER, WAIT_TIMEOUT, Program, new_mesh, program, until


class Count:
    def __init__(self):
        self.counts = collections.defaultdict(int)

    def process(self, event):
        if event.text == "junk":
            raise aspen.DropEvent("no order")
        while event.text == "hang":
            pass
        self.counts[7] += 1
        return self.counts[7]

    def snapshot(self):
        return self.counts

    def restore(self, state):
        self.counts = state


@dataclasses.dataclass(frozen=True)
class Price:
    amount: decimal.Decimal


Point = collections.namedtuple("Point", "x y")
Size = enum.Enum("Size", "SMALL LARGE")

STUCK_HOST = """
import sys, threading, aspen.blocking
class Stuck:
    def process(self, event): print("busy", flush=True); threading.Event().wait()
    def snapshot(self): return None
    def restore(self, state): pass
node = aspen.blocking.start(storage=sys.argv[1])
node.host_daemons(count=Stuck)
node.log("in").append_many(["a", "b"])
node.daemons.run("count", "native:count", inputs=["in"], output="out")
threading.Event().wait()
"""

STOPPED_CONSUMER = """
import asyncio, signal, aspen
async def main():
    async with aspen.start() as node:
        async for message in node.log("in").consume("g"):
            print("busy", flush=True)
            signal.raise_signal(signal.SIGTERM)
            await asyncio.sleep(0.2)
            await message.ack()
        await asyncio.Event().wait()
aspen.run(main())
"""


class Daemons(unittest.TestCase):
    def setUp(self):
        new_mesh(self)
        self.folder = tempfile.mkdtemp(dir=FOLDER.name)

    def host(self, kind, *events, **options):
        self.node = blocking.start(storage=self.folder)
        self.addCleanup(self.node.close)
        self.node.host_daemons(count=kind, **options)
        self.node.daemons.run("count", "native:count", inputs=["in"], output="out")
        self.node.log("in").append_many(events)

    def outputs(self, count):
        until(lambda: self.node.log("out").end() >= count)
        return [event.text for event in self.node.log("out").read()]

    def crash(self, text):
        until(lambda: text in (self.node.daemons.show("count")["reason"] or ""))

    def test_an_exception_is_a_crash_and_the_repaired_class_gets_all_events(self):
        class Typo(Count):
            def process(self, event):
                return event.txet

        with self.assertLogs("aspen", "ERROR"):
            self.host(Typo, *range(500))
            self.crash("event 0 of in: AttributeError")
            self.node.close()
        self.host(Count, "x")
        self.assertEqual(self.outputs(501)[-1], "501")

    def test_a_daemon_sees_metadata_and_shares_no_state_with_its_class(self):
        class Seen(Count):
            seen = []

            def process(self, event):
                self.seen.append([event.value, event.subject, event.key, event.time > 0])
                return {"seen": self.seen}

        self.host(Seen, 7)
        self.node.log("in").append("7", subject="a.b", key=1)
        self.assertEqual(json.loads(self.outputs(2)[1])["seen"], [[7, None, None, True], ["7", "a.b", "1", True]])
        self.assertEqual(Seen.seen, [])

    def test_run_finishes_the_message_of_a_consumer_after_sigterm(self):
        self.host(Count, "a", "b")
        with Program(sys.executable, "-c", STOPPED_CONSUMER, ready="busy") as consumer:
            self.assertEqual(consumer.process.wait(WAIT_TIMEOUT), 0)
        self.assertEqual(self.node.log("in").consumers()[0]["position"], 1)

    def test_ctrl_c_ends_a_busy_host_and_drops_nothing(self):
        class Echo(Count):
            def process(self, event):
                return event.text

        with Program(sys.executable, "-c", STUCK_HOST, self.folder, ready="busy") as host:
            host.process.send_signal(signal.SIGINT)
            host.process.wait(WAIT_TIMEOUT)
        self.host(Echo, "c")
        self.assertEqual(self.outputs(3), ["a", "b", "c"])

    def test_a_restored_state_is_the_same_and_health_counts_dropped_events(self):
        # Programs do not answer `mesh health`.
        self.addCleanup(Program(program("aspen"), "mesh", "start", "--no-lan", "--json", ready='{"').__exit__)
        self.host(Count, "a", "junk", "b")
        self.outputs(2)
        self.node.daemons.stop("count")
        until(lambda: self.node.daemons.show("count")["phase"] == "stopped")
        self.node.daemons.start("count")
        self.node.log("in").append("c")
        self.assertEqual(self.outputs(3), ["1", "2", "3"])
        self.assertEqual(self.node.daemons.show("count")["dropped"], 1)
        health = [program("aspen"), "mesh", "health"]
        until(lambda: b"drops events, 1 so far" in subprocess.run(health, capture_output=True).stdout)
        self.node.daemons.rewind("count", to=2)
        self.assertEqual(self.outputs(5)[3:], ["1", "2"])

    def test_a_hang_is_a_crash_at_its_event(self):
        with self.assertLogs("aspen", "ERROR"):
            self.host(Count, "hang", "a", timeout=1)
            self.crash("event 0 of in: process() has not returned")
            self.node.daemons.skip("count", 0)
            self.assertEqual(self.outputs(1), ["1"])

    def test_only_a_list_is_several_outputs_and_process_may_be_async(self):
        class Later(Count):
            async def process(self, event):
                return json.loads(event.text)

        self.host(Later, '"paid"', '{"a":1}', "null", "0", '["x","y"]')
        self.assertEqual(self.outputs(5), ["paid", '{"a":1}', "0", "x", "y"])


class States(unittest.TestCase):
    def test_a_state_keeps_its_types(self):
        plain = {"a": [1, 2.5, None, True, "x"]}
        self.assertEqual(_state.encode(plain), plain)
        state = {
            (1, 2): [{3}, b"\xff", float("inf"), {"$type": "set"}, Point(1, 2), Size.LARGE],
            Price(decimal.Decimal("1.10")): datetime.datetime(2027, 1, 2, tzinfo=datetime.timezone.utc),
            None: [collections.Counter("aab"), collections.deque([1], 5), collections.defaultdict(list, {1: []})],
        }
        self.assertEqual(repr(_state.decode(json.loads(json.dumps(_state.encode(state))))), repr(state))

    def test_other_types_are_neither_saved_nor_built(self):
        self.assertRaisesRegex(TypeError, "Count", _state.encode, [Count()])
        self.assertRaises(TypeError, _state.decode, {"$type": "subprocess:Popen", "value": "true"})
