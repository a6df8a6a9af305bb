"""Streams: publishes, limits, reads of one message, and administration."""

import asyncio

from case import Case, fetch, retry, take, texts, until
from nats.js.errors import NoStreamResponseError, NotFoundError
from servers import WAIT


class Streams(Case):
    async def publish(self, word="a", **headers):
        headers = {f"Nats-{name.replace('_', '-')}": str(value) for name, value in headers.items()}
        return await self.js.publish(f"{self.name}.{word}", b"", headers=headers)

    async def test_create_and_describe(self):
        options = {"description": "orders", "max_age": 3600, "max_msgs": 1000, "max_bytes": 1 << 24}
        options |= {"max_msg_size": 4096, "duplicate_window": 60, "num_replicas": 3}
        await self.add_stream(metadata={"team": "shop"}, **options)
        config = (await self.js.stream_info(self.stream)).config
        self.assertEqual({name: getattr(config, name) for name in options}, options)
        self.assertEqual((config.name, config.subjects), (self.stream, [f"{self.name}.>"]))
        self.assertEqual(config.metadata["team"], "shop")
        self.assertEqual(await self.state(), (0, 0, 0))

    async def test_the_default_subject_is_the_name(self):
        info = await self.js.add_stream(name=self.stream, storage="memory")
        self.addAsyncCleanup(self.delete_stream, self.stream)
        self.assertEqual(info.config.subjects, [self.stream])
        self.assertEqual((await self.js.publish(self.stream, b"")).seq, 1)

    async def test_create_again(self):
        await self.add_stream()
        await self.fill("a")
        self.assertEqual((await self.add_stream()).state.messages, 1)
        with self.fails(400, 10058):
            await self.add_stream(max_msgs=5)
        with self.fails(400, 10065):
            await self.js.add_stream(name=f"{self.stream}B", subjects=[f"{self.name}.a"])

    async def test_publish_through_each_server(self):
        await self.add_stream(num_replicas=3)
        for server in range(3):
            js = await self.jetstream(server)
            ack = await retry(lambda: js.publish(f"{self.name}.a", b"x"), errors=NoStreamResponseError)
            self.assertEqual((ack.stream, ack.seq, bool(ack.duplicate)), (self.stream, server + 1, False))
        self.assertEqual(await self.state(), (3, 1, 3))

    async def test_publishes_in_flight_keep_their_order(self):
        await self.add_stream()
        acks = [await self.js.publish_async(f"{self.name}.a", b"x") for _ in range(500)]
        acks = await asyncio.wait_for(asyncio.gather(*acks), WAIT)
        self.assertEqual([ack.seq for ack in acks], list(range(1, 501)))

    async def test_streams_and_subscribers_get_both_kinds_of_publish(self):
        await self.add_stream()
        other = await self.connect(1)
        subscription = await other.subscribe(f"{self.name}.*")
        await self.settle(other, self.nc)
        await self.nc.publish(f"{self.name}.a", b"plain")
        await self.js.publish(f"{self.name}.a", b"acknowledged")
        self.assertEqual(texts(await take(subscription, 2)), ["plain", "acknowledged"])
        self.assertEqual(texts(await fetch(await self.pull(), 2)), ["plain", "acknowledged"])

    async def test_a_publish_without_a_stream_fails(self):
        with self.assertRaises(NoStreamResponseError):
            await self.publish()

    async def test_duplicates(self):
        await self.add_stream()
        acks = [await self.publish(Msg_Id=name) for name in "abab"]
        got = [(ack.seq, bool(ack.duplicate)) for ack in acks]
        self.assertEqual(got, [(1, False), (2, False), (1, True), (2, True)])
        self.assertEqual(await self.state(), (2, 1, 2))

    async def test_the_duplicate_window_ends(self):
        async def sequence():
            return (await self.publish(Msg_Id="a")).seq

        await self.add_stream(duplicate_window=1)
        self.assertEqual(await sequence(), 1)
        await until(sequence, 2)

    async def test_expected_stream_and_last_id(self):
        await self.add_stream()
        await self.publish(Expected_Stream=self.stream, Msg_Id="a")
        with self.fails(400, 10060):
            await self.publish(Expected_Stream="OTHER")
        with self.fails(400, 10070):
            await self.publish(Expected_Last_Msg_Id="b")
        self.assertEqual((await self.publish(Expected_Last_Msg_Id="a")).seq, 2)

    async def test_expected_sequences(self):
        await self.add_stream()
        await self.publish("a", Expected_Last_Sequence=0)
        await self.publish("b", Expected_Last_Subject_Sequence=0)
        for stale in 0, 1, 3:
            with self.fails(400, 10071):
                await self.publish("a", Expected_Last_Sequence=stale)
        for stale in 0, 2:
            with self.fails(400, 10071):
                await self.publish("a", Expected_Last_Subject_Sequence=stale)
        self.assertEqual((await self.publish("a", Expected_Last_Subject_Sequence=1)).seq, 3)
        self.assertEqual((await self.publish("a", Expected_Last_Sequence=3)).seq, 4)

    async def test_one_of_many_conditional_publishes_wins(self):
        await self.add_stream()
        await self.fill("a")
        clients = [await self.jetstream(server % 3) for server in range(6)]
        headers = {"Nats-Expected-Last-Sequence": "1"}
        calls = [js.publish(f"{self.name}.a", b"", headers=headers) for js in clients]
        results = await asyncio.gather(*calls, return_exceptions=True)
        self.assertEqual([it.seq for it in results if not isinstance(it, Exception)], [2])
        self.assertEqual(await self.state(), (2, 1, 2))

    async def test_max_msg_size(self):
        await self.add_stream(max_msg_size=100)
        await self.js.publish(f"{self.name}.a", b"x" * 100)
        with self.fails(400, 10054):
            await self.js.publish(f"{self.name}.a", b"x" * 101)

    async def overflow(self, **limit):
        """Publishes 100 messages of 10 KB, and waits until the limit has dropped at least half of them."""

        async def has_shrunk():
            return (await self.state())[0] <= 50

        await self.add_stream(**limit)
        for _ in range(100):
            await self.js.publish(f"{self.name}.a", b"x" * 10_000)
        await until(has_shrunk)
        with self.assertRaises(NotFoundError):
            await self.js.get_msg(self.stream, 1)
        return await self.state()

    async def test_max_msgs(self):
        messages, first, last = await self.overflow(max_msgs=10)
        self.assertGreaterEqual(messages, 10)
        self.assertEqual((first, last), (101 - messages, 100))

    async def test_max_bytes(self):
        messages, first, last = await self.overflow(max_bytes=100_000)
        self.assertGreaterEqual(messages, 1)
        self.assertEqual((first, last), (101 - messages, 100))

    async def test_max_age(self):
        await self.add_stream(max_age=1)
        await self.fill("abc")
        await until(self.state, (0, 4, 3))

    async def test_purge(self):
        await self.add_stream()
        await self.fill("abcdefghij")
        answer = await self.api(f"STREAM.PURGE.{self.stream}", {"seq": 4})
        self.assertEqual((answer["success"], answer["purged"]), (True, 3))
        self.assertEqual(await self.state(), (7, 4, 10))
        await self.js.purge_stream(self.stream, keep=2)
        self.assertEqual(await self.state(), (2, 9, 10))
        worker = await self.pull()
        await self.js.purge_stream(self.stream)
        self.assertEqual(await self.state(), (0, 11, 10))
        await self.fill("k")
        self.assertEqual(await self.state(), (1, 11, 11))
        self.assertEqual(texts(await fetch(worker, 1)), ["k"])

    async def test_get_one_message(self):
        await self.add_stream(allow_direct=True)
        await self.fill("abab")
        await self.js.publish(f"{self.name}.c", b"\0\xff", headers={"A": "b"})
        for direct in False, True:
            with self.subTest(direct=direct):
                message = await retry(lambda: self.js.get_msg(self.stream, 5, direct=direct))
                got = message.seq, message.subject, message.data, message.headers["A"]
                self.assertEqual(got, (5, f"{self.name}.c", b"\0\xff", "b"))
                self.assertEqual((await self.js.get_last_msg(self.stream, f"{self.name}.a", direct)).seq, 3)
                following = await self.js.get_msg(self.stream, 3, f"{self.name}.b", direct, next=True)
                self.assertEqual(following.seq, 4)
                with self.assertRaises(NotFoundError):
                    await self.js.get_msg(self.stream, 6, direct=direct)
                with self.assertRaises(NotFoundError):
                    await self.js.get_last_msg(self.stream, f"{self.name}.z", direct)
        with self.fails(404, 10037):
            await self.js.get_msg(self.stream, 6)

    async def test_count_by_subject(self):
        await self.add_stream()
        await self.fill(["a", "b", "a", "c.d"])
        state = (await self.js.stream_info(self.stream, subjects_filter=f"{self.name}.*")).state
        self.assertEqual(state.subjects, {f"{self.name}.a": 2, f"{self.name}.b": 1})
        self.assertGreater(state.bytes, 0)

    async def test_update(self):
        await self.js.add_stream(name=self.stream, subjects=[f"{self.name}.a"])
        self.addAsyncCleanup(self.delete_stream, self.stream)
        await self.fill("a")
        info = await self.js.update_stream(name=self.stream, subjects=[f"{self.name}.b"], max_msgs=7)
        self.assertEqual((info.config.max_msgs, info.state.messages), (7, 1))
        self.assertEqual((await self.publish("b")).seq, 2)
        with self.assertRaises(NoStreamResponseError):
            await self.publish("a")

    async def test_list_and_find(self):
        await self.add_stream()
        self.assertIn(self.stream, [info.config.name for info in await self.js.streams_info()])
        self.assertIn(self.stream, (await self.api("STREAM.NAMES"))["streams"])
        self.assertEqual(await self.js.find_stream_name_by_subject(f"{self.name}.a.*"), self.stream)
        with self.assertRaises(NotFoundError):
            await self.js.find_stream_name_by_subject(f"other{self.name}")
        self.assertGreaterEqual((await self.js.account_info()).streams, 1)

    async def test_delete_removes_messages_ids_and_consumers(self):
        await self.add_stream()
        await self.publish(Msg_Id="a")
        await self.pull()
        self.assertTrue(await self.js.delete_stream(self.stream))
        for call in self.js.stream_info, self.js.delete_stream, self.js.purge_stream:
            with self.fails(404, 10059):
                await call(self.stream)
        await self.add_stream()
        ack = await self.publish(Msg_Id="a")
        self.assertEqual((ack.seq, bool(ack.duplicate)), (1, False))
        self.assertEqual(await self.js.consumers_info(self.stream), [])

    async def test_a_work_queue_drops_acknowledged_messages(self):
        await self.add_stream(retention="workqueue")
        await self.fill("abcd")
        first, second, third, fourth = await fetch(await self.pull(), 4)
        await first.ack_sync(WAIT)
        await second.ack_sync(WAIT)
        await until(self.state, (2, 3, 4))
        await fourth.ack_sync(WAIT)
        self.assertEqual((await self.js.get_msg(self.stream, 3)).data, b"c")
        await third.ack_sync(WAIT)
        await until(self.state, (0, 5, 4))

    async def test_a_new_consumer_of_a_work_queue_repeats_no_work(self):
        await self.add_stream(retention="workqueue")
        await self.fill("abc")
        for message in (await fetch(await self.pull(), 3))[1:]:
            await message.ack_sync(WAIT)
        await self.js.delete_consumer(self.stream, "worker")
        await self.fill("d")
        messages = await fetch(await self.pull("next"), 2)
        self.assertEqual(texts(messages), ["a", "d"])
        for message in messages:
            await message.ack_sync(WAIT)
        await until(self.state, (0, 5, 4))

    async def test_the_consumers_of_a_work_queue_cannot_overlap(self):
        await self.add_stream(retention="workqueue")
        await self.pull(filter_subject=f"{self.name}.a")
        with self.fails(400, 10100):
            await self.pull("other", filter_subject=f"{self.name}.*")
        with self.fails(400, 10099):
            await self.pull("other")
        await self.pull("svc@host:1", filter_subject=f"{self.name}.b")

    async def test_a_work_queue_keeps_messages_without_a_consumer(self):
        await self.add_stream(retention="workqueue")
        await self.fill("aba")
        for message in await fetch(await self.pull(filter_subject=f"{self.name}.a"), 2):
            await message.ack_sync(WAIT)

        async def first():
            return (await self.state())[1]

        await until(first, 2)
        self.assertEqual(texts(await fetch(await self.pull("late", filter_subject=f"{self.name}.b"), 1)), ["b"])
