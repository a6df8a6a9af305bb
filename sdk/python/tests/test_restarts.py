"""Calls while their server stops or dies."""

import asyncio
import sys

import aspen
from nodes import MeshTest, Program

STUCK_SERVER = """
import threading, aspen.blocking
def charge(_): print("busy", flush=True); threading.Event().wait()
aspen.blocking.start().serve("payments", charge=charge)
print("ready", flush=True)
threading.Event().wait()
"""


class Restarts(MeshTest):
    async def begin_call(self, service):
        """Begins a call whose handler waits for an event, and then uses its node."""
        begun, finish = asyncio.Event(), asyncio.Event()

        async def charge(_):
            begun.set()
            await finish.wait()
            return await self.node.client(service).call("rate")

        self.other.serve(service, rate=lambda _: 7)
        self.node.serve(service, charge=charge)
        call = asyncio.ensure_future(self.other.client(service).call("charge"))
        await self.soon(begun.wait())
        return call, finish

    async def test_a_node_that_closes_finishes_its_calls(self):
        call, finish = await self.begin_call("draining")
        closing = asyncio.ensure_future(self.node.close(grace=60))
        await asyncio.sleep(0)
        with self.assertRaises(aspen.NotFound):
            await self.other.client("draining").call("absent")
        self.assertFalse(closing.done())
        finish.set()
        self.assertEqual(await call, 7)
        await closing

    async def test_a_call_that_outlasts_the_grace_says_that_it_may_have_run(self):
        call, _ = await self.begin_call("late")
        await self.node.close(grace=0)
        with self.assertRaises(aspen.CallInterrupted):
            await call

    async def test_an_idempotent_call_goes_to_another_server_after_a_kill(self):
        with Program(sys.executable, "-c", STUCK_SERVER, ready="ready") as server:
            call = asyncio.ensure_future(self.other.client("payments").call("charge", idempotent=True))
            await self.soon(asyncio.to_thread(server.process.stdout.readline))
            self.node.serve("payments", charge=lambda _: "paid")
            server.process.kill()
            self.assertEqual(await call, "paid")
