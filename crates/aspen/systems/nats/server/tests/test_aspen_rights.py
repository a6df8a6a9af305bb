"""Only Aspen: the rights of tokens, and private inboxes."""

import asyncio

import nats
import nats.micro
from case import Case, answer_empty, fetch, flush, retry, take, texts, until
from servers import WAIT


class Rights(Case):
    async def token(self, *rights):
        return await asyncio.to_thread(self.cluster.new_token, *rights)

    async def holder(self, *rights):
        """A client of the second server, with only these rights."""
        token = await self.token(*rights)
        return await self.connect(1, token=token)

    async def holder_js(self, *rights):
        return (await self.holder(*rights)).jetstream(timeout=WAIT)

    async def assert_violation(self, action, subject):
        wanted = f'permissions violation for {action} to "{subject}"'.lower()
        await until(lambda: any(wanted in str(error).lower() for error in self.errors))
        self.errors.clear()

    async def test_publish(self):
        witness = await self.nc.subscribe(f"{self.name}.>")
        await flush(self.nc)
        wire = self.wire(1, auth_token=await self.token(f"publish:{self.name}.eu."))
        lines = wire.exchange(f"PUB {self.name}.us.a 1\r\nn\r\nPUB {self.name}.eu.a 1\r\ny\r\n")
        self.assertEqual(lines, [f"-ERR 'Permissions Violation for Publish to \"{self.name}.us.a\"'"])
        self.assertEqual(texts(await take(witness, 1)), ["y"])

    async def test_subscribe(self):
        client = await self.holder(f"subscribe:{self.name}.eu.")
        denied = []
        for subject in f"{self.name}.us.a", f"{self.name}.*.a", f"{self.name}.>", ">":
            denied.append(await client.subscribe(subject))
            await self.assert_violation("Subscription", subject)
        allowed = await client.subscribe(f"{self.name}.eu.>")
        await flush(client)
        await self.nc.publish(f"{self.name}.us.a", b"n")
        await self.nc.publish(f"{self.name}.eu.a", b"y")
        self.assertEqual(texts(await take(allowed, 1)), ["y"])
        self.assertEqual([it.pending_msgs for it in denied], [0] * 4)
        await client.publish(f"{self.name}.eu.a", b"n")
        await self.assert_violation("Publish", f"{self.name}.eu.a")

    async def test_a_queue_group_needs_consume(self):
        await (await self.holder(f"subscribe:{self.name}.")).subscribe(f"{self.name}.a", "workers")
        await self.assert_violation("Subscription", f"{self.name}.a")
        worker = await self.holder(f"consume:{self.name}.")
        jobs = await worker.subscribe(f"{self.name}.a", "workers")
        await flush(worker)
        for _ in range(20):
            await self.nc.publish(f"{self.name}.a", b"")
        await take(jobs, 20)

    async def test_inboxes_and_replies_need_no_right(self):
        service = await self.holder(f"subscribe:{self.name}.")
        await service.subscribe(f"{self.name}.a", cb=answer_empty)
        await flush(service)
        caller = await self.connect(2, token=await self.token(f"publish:{self.name}."))
        for old_style in False, True:
            await caller.request(f"{self.name}.a", b"", timeout=WAIT, old_style=old_style)
        self.assertEqual(self.errors, [])

    async def test_a_service_with_rights_as_nats_writes_them(self):
        service = await nats.micro.add_service(await self.holder(f"consume:{self.name}.>"), name=self.name, version="1.0.0")
        await service.add_endpoint(name="a", subject=f"{self.name}.a", handler=answer_empty)
        token = await self.token(f"publish:{self.name}.>", "publish:$SRV.>")
        caller = await self.connect(2, token=token, inbox_prefix="_INBOX_caller")
        for subject in f"{self.name}.a", f"$SRV.PING.{self.name}":
            await retry(lambda: caller.request(subject, b"", timeout=WAIT))
        self.assertEqual(self.errors, [])

    async def test_a_right_to_one_stream(self):
        await self.add_stream()
        await self.fill("a")
        await (await self.holder_js(f"log-read:{self.name}$")).get_msg(self.stream, 1)
        with self.fails(403):
            await (await self.holder_js(f"log-read:{self.name[:-1]}$")).get_msg(self.stream, 1)

    async def test_a_reader_may_create_a_bucket_that_exists(self):
        await self.js.create_key_value(bucket=self.name)
        reader = await self.holder_js(f"read:nats/{self.name}/")
        await reader.create_key_value(bucket=self.name)
        with self.fails(403):
            await reader.create_key_value(bucket=self.name, ttl=1)

    async def test_a_subscription_to_advisories_is_refused(self):
        await self.nc.subscribe("$JS.EVENT.ADVISORY.>")
        await self.assert_violation("Subscription", "$JS.EVENT.ADVISORY.>")

    async def test_wildcards_match_no_inbox(self):
        spy = await self.connect(0)
        patterns = [await spy.subscribe(pattern) for pattern in (">", "*.*.*")]
        await spy.subscribe("_INBOX.>")
        await self.assert_violation("Subscription", "_INBOX.>")
        service = await self.connect(1)
        await service.subscribe(f"{self.name}.a.b", cb=answer_empty)
        await flush(spy)
        await flush(service)
        await self.nc.request(f"{self.name}.a.b", b"", timeout=WAIT)
        await service.publish(f"{self.name}.the.end", b"")
        for subscription in patterns:
            subjects = sorted(message.subject for message in await take(subscription, 2))
            self.assertEqual(subjects, [f"{self.name}.a.b", f"{self.name}.the.end"])

    async def test_another_token_cannot_subscribe_to_an_inbox(self):
        inbox = self.nc.new_inbox()
        await self.nc.subscribe(f"{inbox}.*")
        await flush(self.nc)
        token = await self.token("subscribe:")
        for server in 0, 1:
            thief = await self.connect(server, token=token)
            for subject in f"{inbox}.*", f"{inbox}.a", f"{inbox}.>", "_INBOX.*.*":
                await thief.subscribe(subject)
                await self.assert_violation("Subscription", subject)

    async def test_a_publish_into_a_stream_needs_only_publish(self):
        await self.add_stream()
        js = await self.holder_js(f"publish:{self.name}.")
        self.assertEqual((await js.publish(f"{self.name}.a", b"secret")).seq, 1)
        with self.fails(403):
            await js.get_msg(self.stream, 1)

    async def test_a_new_stream_needs_the_log_and_its_subjects(self):
        log = f"log-write:{self.name}"
        subjects = f"subscribe:{self.name}."
        config = {"name": self.stream, "subjects": [f"{self.name}.>"]}
        for right in log, subjects:
            js = await self.holder_js(right)
            with self.fails(403):
                await js.add_stream(**config)
        js = await self.holder_js(log, subjects)
        await js.add_stream(**config)
        owner = await self.holder_js(f"log-full:{self.name}", subjects)
        with self.fails(403):
            await owner.update_stream(name=self.stream, subjects=[f"other{self.name}.>"])
        for change in (
            lambda js: js.update_stream(**config, max_msgs=5),
            lambda js: js.purge_stream(self.stream),
            lambda js: js.delete_stream(self.stream),
        ):
            with self.fails(403):
                await change(js)
            await change(owner)

    async def test_a_consumer_needs_log_read_and_consume(self):
        await self.add_stream()
        await self.fill("a")
        read = f"log-read:{self.name}"
        consume = f"consume:{self.name}"
        for right in read, consume:
            js = await self.holder_js(right)
            with self.fails(403):
                await js.add_consumer(self.stream, durable_name="worker")
        js = await self.holder_js(read, consume)
        [message] = await fetch(await js.pull_subscribe(f"{self.name}.a", "worker"), 1)
        await message.ack_sync(WAIT)
        await until(self.counts, (0, 0))

        reader = await self.holder_js(read)
        ordered = await reader.subscribe(f"{self.name}.a", ordered_consumer=True)
        self.assertEqual(texts(await take(ordered, 1)), ["a"])
        with self.fails(403):
            await reader.delete_consumer(self.stream, "worker")

    async def test_a_token_without_rights_can_neither_pull_nor_acknowledge(self):
        await self.add_stream()
        await self.fill("ab")
        worker = await self.pull(ack_wait=600)
        [first] = await fetch(worker, 1)
        outsider = await self.holder(f"publish:other{self.name}.")
        inbox = await outsider.subscribe(outsider.new_inbox())
        await outsider.publish(first.reply, b"+ACK")
        await outsider.publish(f"$JS.API.CONSUMER.MSG.NEXT.{self.stream}.worker", b"1", reply=inbox.subject)
        await flush(outsider)
        [second] = await fetch(worker, 1)
        await second.ack_sync(WAIT)
        self.assertEqual((second.data, second.metadata.num_delivered), (b"b", 1))
        await until(self.counts, (0, 1))

    async def test_buckets(self):
        keys = f"nats/{self.name}/"
        reader = await self.holder_js(f"read:{keys}")
        with self.fails(403):
            await reader.create_key_value(bucket=self.name)
        owner = await self.holder_js(f"full:{keys}")
        await (await owner.create_key_value(bucket=self.name)).put("a", b"1")

        readable = await reader.key_value(self.name)
        self.assertEqual(((await readable.get("a")).value, await readable.keys()), (b"1", ["a"]))
        with self.fails(403):
            await readable.put("a", b"2")
        writable = await (await self.holder_js(f"read:{keys}", f"write:{keys}")).key_value(self.name)
        await writable.put("a", b"2")
        with self.fails(403):
            await writable.delete("a")
        await (await (await self.holder_js(f"read:{keys}", f"delete:{keys}")).key_value(self.name)).delete("a")

        outsider = await self.holder_js("read:other/", "publish:", "subscribe:", "log-full:")
        with self.fails(403):
            await outsider.get_last_msg(f"KV_{self.name}", f"$KV.{self.name}.a")
        with self.fails(403):
            await outsider.publish(f"$KV.{self.name}.a", b"3")
        with self.fails(403):
            await reader.delete_key_value(self.name)
        await owner.delete_key_value(self.name)

    async def test_the_token_may_be_the_password(self):
        client = await self.connect(0, token=None, user="any", password=self.cluster.token)
        await flush(client)
        with self.assertRaisesRegex(nats.errors.Error, "(?i)authorization"):
            await self.connect(0, token=None, user="any", password="wrong")

    async def test_a_revoked_token_ends_its_connections(self):
        token = await self.token(f"subscribe:{self.name}.")
        clients = [await self.connect(server, token=token) for server in (0, 1, self.cluster.websockets[2])]
        await asyncio.to_thread(self.cluster.cli, "token", "revoke", token)
        await until(lambda: [client.is_closed for client in clients], [True] * 3)
        self.assertEqual(self.wire(auth_token=token).line(), "-ERR 'Authorization Violation'")
