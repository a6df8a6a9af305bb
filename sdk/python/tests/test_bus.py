"""The event bus, in memory and on real servers."""

import socket
import tempfile
import unittest

import aspen
from aspen.blocking import Bus
from nodes import FOLDER, WAIT_TIMEOUT, Program, program, until


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return str(listener.getsockname()[1])


class Memory(unittest.IsolatedAsyncioTestCase):
    async def test_events_are_read_by_cursor_and_filter(self):
        async with aspen.Bus.start() as bus:
            self.assertTrue(await bus.ingest({"kind": "order"}, key="a"))
            self.assertEqual(await bus.ingest_many(["thé", b"\xff", b""], key="a"), 3)
            with self.assertRaises(aspen.InvalidArgument):
                await bus.ingest_many([b"small", bytes(2 << 20)])
            self.assertEqual((await bus.flush())["pending"], 0)
            first = await bus.poll(limit=1)
            rest = await bus.poll(first.cursor)
            self.assertEqual([event.data for event in rest.events], ["thé".encode(), b"\xff", b""])
            orders = await bus.poll(filter={"eq": {"path": "kind", "value": "order"}})
            self.assertEqual([event.json() for event in orders.events], [{"kind": "order"}])
        with self.assertRaises(aspen.Closed):
            await bus.ingest("late")

    def test_a_full_shard_waits_drops_or_refuses(self):
        for mode, queued, dropped in [("wait", 70_000, 0), ("drop_newest", 65_536, 4_464), ("fail_producer", 65_536, 0)]:
            bus = Bus.start(when_full=mode)
            self.assertEqual(bus.ingest_many([b"x"] * 70_000), queued)
            stats = bus.close()
            self.assertEqual((stats["dispatched"], stats["dropped"]), (queued, dropped))

    def test_options_that_would_do_nothing_are_rejected(self):
        for options in [{"replicas": 3}, {"shards": 0}, {"when_full": "cry"}, {"server": "kafka://a", "name": "a"}]:
            with self.assertRaises(aspen.InvalidArgument):
                Bus.start(**options)


class Servers(unittest.TestCase):
    def check(self, server, start):
        with start():
            with Bus.start(server, name="orders", shards=1) as bus:
                bus.ingest_many(range(100))
            bus = Bus.start(server, name="orders", shards=1)
            self.addCleanup(bus.close)
            self.assertEqual([event.json() for event in bus.poll().events], list(range(100)))
            bus.ingest("acknowledged")
            bus.flush()
        with self.assertRaises(aspen.Unavailable):
            bus.poll()
        # The server returns without its data.
        with start():
            bus.ingest("refused")
            until(lambda: bus.stats()["dropped"])
            self.assertRaisesRegex(aspen.Unavailable, "lost 1 events", bus.flush, timeout=WAIT_TIMEOUT)
            self.assertIn("lost data", bus.stats()["last_loss"])
            bus.accept_loss()
            bus.ingest("again")
            bus.flush()
            self.assertEqual([event.text for event in bus.poll().events], ["again"])
            self.check_two_writers(server)
        bus.ingest("late")
        self.assertRaisesRegex(aspen.Unavailable, "lost 1 events", bus.close)

    def check_two_writers(self, server):
        with Bus.start(server, name="two", shards=1) as one, Bus.start(server, name="two", shards=1) as other:
            for number, bus in enumerate([one, other] * 5):
                bus.ingest(number)
                bus.flush()
            self.assertEqual([event.json() for event in one.poll().events], list(range(10)))

    def test_redis(self):
        port = free_port()
        words = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""]
        self.check(f"redis://127.0.0.1:{port}", lambda: Program(*words, ready="Ready to accept"))

    def test_jetstream(self):
        port = free_port()
        words = [program("../servers/bin/nats-server"), "-js", "-a", "127.0.0.1", "-p", port, "-sd"]
        self.check(f"nats://127.0.0.1:{port}", lambda: Program(*words, tempfile.mkdtemp(dir=FOLDER.name), ready="is ready"))
