"""Publish, subscribe and requests, between clients of different servers."""

import asyncio

import nats
from case import Case, collect, flush, retry, take, texts, until
from servers import WAIT, plain_server


async def shout(message):
    await message.respond(message.data.upper())


class Core(Case):
    async def asyncSetUp(self):
        await super().asyncSetUp()
        self.other = await self.connect(1)

    async def test_each_subscriber_gets_all_messages_in_order(self):
        subscriptions = []
        for client in self.nc, self.other, await self.connect(2):
            subscriptions.append(await client.subscribe(self.name))
            await self.settle(client, self.nc)
        sent = [str(number) for number in range(500)]
        for text in sent:
            await self.nc.publish(self.name, text.encode())
        for subscription in subscriptions:
            self.assertEqual(texts(await take(subscription, len(sent))), sent)

    async def test_wildcards(self):
        wanted = {
            f"{self.name}.*": ["a", "A"],
            f"{self.name}.*.b": ["a.b", "x/y.b"],
            f"{self.name}.a.>": ["a.b", "a.b.c"],
            f"{self.name}.>": ["a", "A", "a.b", "a.b.c", "x/y.b"],
            "*.a.b.c": ["a.b.c"],
        }
        subscriptions = {pattern: await self.other.subscribe(pattern) for pattern in wanted}
        await self.settle(self.other, self.nc)
        # A wrong match in the first round would shift the second round.
        for _ in range(2):
            await self.nc.publish(self.name, b"")
            for end in wanted[f"{self.name}.>"]:
                await self.nc.publish(f"{self.name}.{end}", b"")
        for pattern, ends in wanted.items():
            got = [message.subject for message in await take(subscriptions[pattern], 2 * len(ends))]
            self.assertEqual(got, [f"{self.name}.{end}" for end in ends] * 2, pattern)

    async def test_empty_binary_and_largest_messages(self):
        self.assertEqual(self.nc.max_payload, 1 << 20)
        subscription = await self.other.subscribe(self.name)
        await self.settle(self.other, self.nc)
        for data in b"", b"\r\nPING\r\n\0\xff", bytes(range(256)) * 4096:
            await self.nc.publish(self.name, data)
            self.assertTrue((await subscription.next_msg(WAIT)).data == data, len(data))

    async def test_headers_and_reply_subject(self):
        subscription = await self.other.subscribe(self.name)
        await self.settle(self.other, self.nc)
        headers = {"Trace-Id": "a:b c", "lower": "1"}
        await self.nc.publish(self.name, b"x", reply="answers.here", headers=headers)
        await self.nc.publish(self.name, b"y")
        first, second = await take(subscription, 2)
        self.assertEqual((first.headers, first.reply, first.data), (headers, "answers.here", b"x"))
        self.assertEqual((second.headers, second.reply), (None, ""))

    async def test_requests(self):
        await self.other.subscribe(f"{self.name}.*", cb=shout)
        await self.settle(self.other, self.nc)
        calls = [self.nc.request(f"{self.name}.{it}", b"x%d" % it, timeout=WAIT) for it in range(100)]
        self.assertEqual(texts(await asyncio.gather(*calls)), [f"X{it}" for it in range(100)])
        answer = await self.nc.request(f"{self.name}.old", b"old", timeout=WAIT, old_style=True)
        self.assertEqual(answer.data, b"OLD")

    async def test_a_request_with_a_custom_inbox_prefix(self):
        client = await self.connect(2, inbox_prefix=f"answers{self.name}")
        await self.other.subscribe(self.name, cb=shout)
        await self.settle(self.other, client)
        self.assertEqual((await client.request(self.name, b"a", timeout=WAIT)).data, b"A")

    async def test_one_request_gets_many_answers(self):
        for client in self.nc, self.other, await self.connect(2):
            await client.subscribe(self.name, cb=shout)
            await self.settle(client, self.nc)
        answers = await self.nc.subscribe(self.nc.new_inbox())
        await self.nc.publish(self.name, b"a", reply=answers.subject)
        self.assertEqual(texts(await take(answers, 3)), ["A"] * 3)

    async def test_no_responders(self):
        with self.assertRaises(nats.errors.NoRespondersError):
            await self.nc.request(self.name, b"", timeout=WAIT)

    async def test_a_silent_subscriber_causes_a_timeout(self):
        await self.other.subscribe(self.name)
        await self.settle(self.other, self.nc)
        with self.assertRaises(nats.errors.TimeoutError):
            await self.nc.request(self.name, b"", timeout=0.3)

    async def test_subscriptions_end_with_their_connection(self):
        await self.other.subscribe(self.name, cb=shout)
        await self.settle(self.other, self.nc)
        await self.other.close()
        with self.assertRaises(nats.errors.NoRespondersError):
            await retry(lambda: self.nc.request(self.name, b"", timeout=1), errors=asyncio.TimeoutError)

    async def test_each_queue_group_gets_each_message_once(self):
        first, second, audit, plain = [], [], [], []
        third = await self.connect(2)
        await self.other.subscribe(self.name, "workers", cb=collect(first))
        await third.subscribe(self.name, "workers", cb=collect(second))
        await self.other.subscribe(self.name, "audit", cb=collect(audit))
        await third.subscribe(self.name, cb=collect(plain))
        await self.settle(self.other, self.nc)
        await self.settle(third, self.nc)
        sent = [f"{number:03}" for number in range(200)]
        for text in sent:
            await self.nc.publish(self.name, text.encode())
        await until(lambda: [sorted(texts(it)) for it in (first + second, audit, plain)], [sent] * 3)
        self.assertTrue(first and second, "one member got all messages")

    async def test_no_echo(self):
        quiet = await self.connect(0, no_echo=True)
        own = await quiet.subscribe(self.name)
        witness = await self.other.subscribe(self.name)
        await self.settle(quiet, self.other)
        await self.settle(self.other, quiet)
        await quiet.publish(self.name, b"own")
        await take(witness, 1)
        await self.other.publish(self.name, b"foreign")
        self.assertEqual(texts(await take(own, 1)), ["foreign"])

    async def test_drain_handles_the_messages_that_have_arrived(self):
        handled = []
        subscription = await self.other.subscribe(self.name, "workers", cb=collect(handled))
        for _ in range(50):
            await self.other.publish(self.name, b"")
        await flush(self.other)
        await subscription.drain()
        self.assertEqual(len(handled), 50)

        last = await self.nc.subscribe(f"{self.name}.last")
        await self.settle(self.nc, self.other)
        await self.other.publish(f"{self.name}.last", b"bye")
        await self.other.drain()
        self.assertTrue(self.other.is_closed)
        self.assertEqual(texts(await take(last, 1)), ["bye"])

    async def test_a_client_learns_all_servers(self):
        def known():
            return {server.hostname for server in self.nc.servers}

        await until(known, set(self.cluster.hosts))

    async def test_secure_websocket(self):
        await exercise(self, await self.connect(self.cluster.websockets[2]), self.nc)


class Plain(Case):
    async def test_tcp_and_websocket_without_tls_or_token(self):
        server = await asyncio.to_thread(plain_server)
        tcp = await self.connect(server.urls[0], tls=None, token=None)
        websocket = await self.connect(server.websockets[0], tls=None, token=None)
        await exercise(self, tcp, websocket)
        await exercise(self, websocket, tcp)


async def exercise(case, client, peer):
    """Uses requests, a stream and a bucket over one transport."""
    service = await peer.subscribe(case.name, cb=shout)
    await case.settle(peer, client)
    for size in 1, 200, 70_000, 1 << 20:
        answer = await client.request(case.name, b"a" * size, timeout=WAIT)
        case.assertTrue(answer.data == b"A" * size, size)
    await service.unsubscribe()

    js = client.jetstream(timeout=WAIT)
    await js.add_stream(name=case.stream, subjects=[f"{case.name}.*"])
    await js.publish(f"{case.name}.new", b"tea")
    [message] = await (await js.pull_subscribe(f"{case.name}.new", "billing")).fetch(1, timeout=WAIT)
    case.assertEqual(message.data, b"tea")
    await message.ack_sync(WAIT)
    await js.delete_stream(case.stream)

    bucket = await js.create_key_value(bucket=case.name)
    await bucket.put("colour", b"red")
    case.assertEqual((await bucket.get("colour")).value, b"red")
    await js.delete_key_value(case.name)
