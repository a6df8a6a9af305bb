"""Only Aspen: NATS clients and the command line use the same logs, consumers, channels and keys."""

import asyncio
import json
from subprocess import PIPE

from case import Case, answer_empty, collect, fetch, flush, sequences, texts, until
from nats.js.errors import KeyNotFoundError
from servers import WAIT


class Programs(Case):
    async def aspen(self, *words, **options):
        return await asyncio.to_thread(self.cluster.cli, *words, **options)

    async def records(self, *words):
        return [json.loads(line) for line in (await self.aspen("--json", *words)).splitlines()]

    async def start(self, *words):
        """Starts a command that runs until the case ends."""
        options = {"env": self.cluster.env, "cwd": self.cluster.home, "stdin": PIPE, "stdout": PIPE}
        process = await asyncio.create_subprocess_exec("aspen", *words, **options)

        async def stop():
            if process.returncode is None:
                process.kill()
            await process.wait()

        self.addAsyncCleanup(stop)
        return process

    async def test_a_stream_is_a_log(self):
        await self.add_stream()
        await self.js.publish(f"{self.name}.new", b"tea", headers={"From": "nats"})
        flags = ["--subject", f"{self.name}.new", "-H", "From:aspen"]
        await self.aspen("log", "append", self.name, "milk", *flags)
        wanted = [("tea", f"{self.name}.new", "nats"), ("milk", f"{self.name}.new", "aspen")]

        events = await self.records("log", "tail", self.stream, "--from", "0", "--end")
        self.assertEqual([(it["event"], it["subject"], it["headers"]["From"]) for it in events], wanted)
        self.assertEqual([it["seq"] for it in events], [0, 1])
        messages = await fetch(await self.pull("billing"), 2)
        self.assertEqual([(it.data.decode(), it.subject, it.headers["From"]) for it in messages], wanted)
        self.assertEqual(sequences(messages), [1, 2])

        async def groups():
            [listed] = await self.records("log", "consumers", self.stream)
            return [(it["group"], it["position"], it["in_flight"]) for it in listed["items"]]

        await messages[0].ack_sync(WAIT)
        await until(groups, [("billing", 1, 1)])

    async def test_both_kinds_of_client_share_a_consumer(self):
        await self.add_stream()
        subject = f"{self.name}.new"
        worker = await self.pull("billing", filter_subject=subject, ack_wait=600)
        sent = [f"{number:02}" for number in range(30)]
        for text in sent:
            await self.js.publish(subject, text.encode())
            await self.fill(["other"])
        # The NATS client holds its first messages while the command takes its share.
        messages = await fetch(worker, 10)
        flags = ["--subject", subject, "--count", "10"]
        printed = await self.aspen("log", "consume", self.name, "billing", *flags)
        messages += await fetch(worker, 10)
        for message in messages:
            await message.ack_sync(WAIT)
        self.assertEqual(sorted(texts(messages) + printed.split()), sent)
        await until(lambda: self.counts("billing"), (0, 0))

    async def test_a_nats_publish_reaches_the_channel_of_its_first_word(self):
        subscriber = await self.start("--json", "channel", "sub", self.name)

        async def event():
            return json.loads(await asyncio.wait_for(subscriber.stdout.readline(), WAIT))

        # The command misses events until it has connected.
        first = asyncio.create_task(event())
        while not first.done():
            await self.nc.publish(f"{self.name}.probe", b"probe")
            await asyncio.sleep(0.1)
        await first
        await self.nc.publish(f"{self.name}.roof", b"21", headers={"Unit": "C"})
        await self.nc.publish(f"{self.name}.end", b"end")
        while (got := await event())["event"] == "probe":
            pass
        wanted = {"channel": self.name, "subject": f"{self.name}.roof", "event": "21", "headers": {"Unit": "C"}}
        self.assertEqual({name: got[name] for name in wanted}, wanted)
        self.assertEqual((await event())["event"], "end")

    async def assert_reaches_nats(self, *arguments):
        """Each subscriber and each queue group gets the events of `aspen channel pub` once."""
        plain = [[], [], []]
        members = [[], [], []]
        for server in range(3):
            client = await self.connect(server)
            await client.subscribe(f"{self.name}.*", cb=collect(plain[server]))
            await client.subscribe(f"{self.name}.*", "workers", cb=collect(members[server]))
            await flush(client)
        publisher = await self.start("channel", "pub", *arguments, "-H", "Unit:C", "--wait", f"{WAIT}s")

        def probe():
            publisher.stdin.write(b"probe\n")
            return all(plain) and any(members)

        def received():
            groups = [*plain, sum(members, [])]
            return [sorted(text for text in texts(group) if text != "probe") for group in groups]

        # The servers miss events until they have found the publisher.
        await until(probe)
        sent = [f"{number:02}" for number in range(30)]
        publisher.stdin.write("".join(f"{text}\n" for text in sent).encode())
        await until(received, [sent] * 4)
        self.assertEqual((plain[0][-1].subject, plain[0][-1].headers), (f"{self.name}.roof", {"Unit": "C"}))

    async def test_an_event_with_a_subject_reaches_nats_subscribers(self):
        await self.assert_reaches_nats(self.name, "--subject", f"{self.name}.roof")

    async def test_the_name_of_a_channel_becomes_the_subject(self):
        await self.assert_reaches_nats(f"{self.name}/roof")

    async def test_requests_create_no_channel(self):
        service = await self.connect(1)
        await service.subscribe(f"{self.name}.*", cb=answer_empty)
        await flush(service)
        for number in range(50):
            await self.nc.request(f"{self.name}.{number}", b"", timeout=WAIT, old_style=number % 2 == 0)
        self.assertNotRegex(await self.aspen("--json", "channel", "ls"), f"(?i)inbox|{self.name}")

    async def test_the_keys_of_a_bucket_are_keys_of_the_cluster(self):
        bucket = await self.js.create_key_value(bucket=self.name)
        self.addAsyncCleanup(self.delete_stream, f"KV_{self.name}")
        key = f"nats/{self.name}/eu.colour"
        revision = await bucket.put("eu.colour", b"red")
        [stored] = await self.records("kv", "get", key)
        self.assertEqual((stored["value"], stored["mod_revision"]), ("red", revision))

        watcher = await bucket.watchall()
        self.assertEqual((await watcher.updates(WAIT)).value, b"red")
        self.assertIsNone(await watcher.updates(WAIT))
        await self.aspen("kv", "set", key, "green")
        self.assertEqual((await watcher.updates(WAIT)).value, b"green")

        # A deleted key leaves no tombstone.
        await bucket.purge("eu.colour")
        self.assertEqual((await watcher.updates(WAIT)).operation, "DEL")
        self.assertIsNone(await (await bucket.watchall()).updates(WAIT))
        await self.aspen("kv", "get", key, code=3)
        with self.assertRaises(KeyNotFoundError):
            await bucket.get("eu.colour")
