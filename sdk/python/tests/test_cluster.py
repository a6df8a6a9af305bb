"""Keys, watches and locks of a real cluster."""

import asyncio
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

import aspen
from nodes import MeshTest, Program, program

CLUSTER = None


def setUpModule():
    global CLUSTER
    CLUSTER = Program(program("aspen"), "dev", ready="Ctrl-C stops")


def tearDownModule():
    CLUSTER.__exit__()


class ClusterTest(MeshTest):
    async def asyncSetUp(self):
        self.be_patient()
        self.kv = await self.enter(await aspen.connect())


class Keys(ClusterTest):
    async def test_values_are_written_read_and_listed(self):
        kv = self.kv
        self.assertIsNone(await kv.get("app/a"))
        revision = await kv.set("app/a", "1")
        self.assertEqual(await kv.get("app/a"), aspen.Entry("app/a", b"1", revision))
        self.assertFalse(await kv.compare_and_swap("app/a", None, "2"))
        self.assertTrue(await kv.compare_and_swap("app/a", "1", {"n": 2}))
        await kv.set("app/b", b"\xff", ttl=60)
        entries = [entry async for entry in kv.scan("app/")]
        self.assertEqual([entry.key for entry in entries], ["app/a", "app/b"])
        self.assertEqual(entries[0].json(), {"n": 2})
        self.assertTrue(await kv.delete("app/a"))
        self.assertFalse(await kv.delete("app/a"))

    async def test_changes_come_as_they_happen(self):
        async with self.kv.watch("jobs/") as changes:
            await self.kv.set("jobs/1", "mail")
            revision = await self.kv.set("jobs/2", "print")
            await self.kv.delete("jobs/1")
            got = [await self.soon(changes.__anext__()) for _ in range(3)]
        expected = [("set", "jobs/1", "mail"), ("set", "jobs/2", "print"), ("deleted", "jobs/1", "")]
        self.assertEqual([(change.kind, change.key, change.text) for change in got], expected)
        later = self.kv.watch("jobs/", since=revision)
        self.assertEqual(await self.soon(later.__anext__()), got[1])

    async def test_use_after_close_is_an_error(self):
        changes = await self.enter(self.kv.watch())
        waiting = asyncio.ensure_future(changes.__anext__())
        await asyncio.sleep(0)
        await self.kv.close()
        with self.assertRaises(StopAsyncIteration):
            await self.soon(waiting)
        for use in [
            lambda: self.kv.get("a"),
            lambda: self.kv.watch().__anext__(),
            lambda: self.kv.lock("a").__aenter__(),
        ]:
            with self.assertRaises(aspen.Closed):
                await self.soon(use())

    async def test_large_values_are_those_of_the_command_line(self):
        async def cli(*words, data=None):
            command = [program("aspen"), "kv", *words]
            ran = await asyncio.to_thread(subprocess.run, command, input=data, stdout=subprocess.PIPE, check=True)
            return ran.stdout

        film, sequel = os.urandom(3_000_000), os.urandom(2_000_000)
        await cli("set", "films/1", "--file", "-", data=film)
        self.assertEqual((await self.kv.get("films/1")).value, film)
        revision = await self.kv.set("films/2", sequel)
        self.assertEqual(await cli("get", "films/2"), sequel)
        values = [entry.value async for entry in self.kv.scan("films/")]
        self.assertEqual(values, [film, sequel])
        change = await self.soon(self.kv.watch("films/", since=revision).__anext__())
        self.assertEqual(change.value, sequel)

        self.assertFalse(await self.kv.compare_and_swap("films/2", film, "cut"))
        swap = self.kv.transaction().if_value("films/2", sequel).set("films/2", film).get("films/2")
        self.assertEqual((await swap.commit()).results[1].value, film)
        self.assertTrue(await self.kv.compare_and_swap("films/2", film, "cut"))

    async def test_bad_tickets_and_keys_are_refused(self):
        for wrong in [aspen.connect("nothing"), self.kv.get("")]:
            with self.assertRaises(aspen.InvalidArgument):
                await wrong


class Tokens(MeshTest):
    async def asyncSetUp(self):
        self.be_patient()
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.ticket, self.token = (os.path.join(folder.name, name) for name in ("cluster-ticket.txt", "root.token"))
        options = ["--data-dir", folder.name, "--require-token-auth", "--output-root-token", self.token]
        self.addCleanup(Program(program("aspen"), "start", *options, ready=" serving ").__exit__)

    async def test_a_cluster_that_requires_tokens_accepts_programs_with_one(self):
        with self.assertRaises(aspen.Denied) as refused:
            await aspen.connect(self.ticket)
        self.assertIn("ASPEN_TOKEN", refused.exception.hint)
        async with aspen.connect(self.ticket, token=self.token) as kv:
            await kv.set("greeting", "hello" * 300_000)
            async with kv.lock("deploy"):
                self.assertEqual((await kv.get("greeting")).text, "hello" * 300_000)
        os.environ.update(ASPEN_TICKET=self.ticket, ASPEN_TOKEN=Path(self.token).read_text())
        self.addCleanup(os.environ.pop, "ASPEN_TICKET")
        self.addCleanup(os.environ.pop, "ASPEN_TOKEN")
        kv = await aspen.connect()
        self.assertTrue(await kv.delete("greeting"))
        await kv.close()
        with self.assertRaises(aspen.InvalidArgument):
            await aspen.connect(token="nothing")


class Queues(ClusterTest):
    async def test_a_message_comes_again_once_its_worker_is_gone(self):
        queue = self.kv.queue("jobs")
        for job in ("first", "second"):
            await queue.enqueue(job)
        async for message in queue.messages(visibility=1):
            self.assertEqual(message.text, "first")
            break
        got = []
        async for message in queue:
            got.append((message.text, message.attempts))
            if message.text == "first":
                break
            # Not acknowledged, but left behind.
        self.assertEqual(got, [("second", 1), ("first", 2)])


class Locks(ClusterTest):
    async def test_one_program_at_a_time_holds_a_lock(self):
        async with self.kv.lock("deploy") as lock:
            with self.assertRaises(aspen.TimedOut):
                async with self.kv.lock("deploy", timeout=0):
                    self.fail("two hold it")
            first = lock.fencing_token
        async with self.kv.lock("deploy", timeout=0) as lock:
            self.assertGreater(lock.fencing_token, first)

    async def test_who_gives_up_does_not_get_the_lock(self):
        async with self.kv.lock("shared"):
            waiting = asyncio.ensure_future(self.kv.lock("shared").__aenter__())
            await asyncio.sleep(0)
            waiting.cancel()
        async with self.kv.lock("shared", timeout=10):
            pass

    async def test_a_lost_lock_ends_its_block(self):
        with self.assertRaises(aspen.Conflict) as lost:
            async with self.kv.lock("lost", ttl=3) as lock:
                release = [program("aspen"), "lock", "release", "lost", str(lock.fencing_token)]
                await asyncio.to_thread(subprocess.run, release, check=True, stdout=subprocess.DEVNULL)
                await asyncio.Event().wait()
        self.assertEqual(lost.exception.code, "LEASE_LOST")


if __name__ == "__main__":
    unittest.main()
