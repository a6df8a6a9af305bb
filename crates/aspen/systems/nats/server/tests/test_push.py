"""Push consumers and ordered consumers."""

from case import Case, collect, flush, sequences, take, texts, until
from servers import WAIT


class Push(Case):
    async def asyncSetUp(self):
        await super().asyncSetUp()
        await self.add_stream()
        self.all = f"{self.name}.>"
        self.other = await self.jetstream(1)

    async def test_old_and_new_messages_reach_a_callback(self):
        got = []
        await self.fill("ab")
        await self.other.subscribe(self.all, durable="worker", cb=collect(got))
        await self.fill("c")
        await until(lambda: texts(got), ["a", "b", "c"])
        # The library acknowledges after the callback.
        await until(self.counts, (0, 0))

    async def test_an_ephemeral_consumer_repeats_unacknowledged_messages(self):
        await self.fill("ba")
        subscription = await self.other.subscribe(f"{self.name}.a")
        await (await subscription.next_msg(WAIT)).nak()
        again = await subscription.next_msg(WAIT)
        self.assertEqual((again.subject, again.metadata.num_delivered), (f"{self.name}.a", 2))

    async def test_a_durable_consumer_waits_for_a_subscriber(self):
        async def is_bound():
            return bool((await self.js.consumer_info(self.stream, "worker")).push_bound)

        await self.fill("a")
        await self.js.add_consumer(self.stream, durable_name="worker", deliver_subject=f"to.{self.name}")
        self.assertEqual((await is_bound(), await self.counts()), (False, (1, 0)))
        for server, text in (1, "a"), (2, "b"):
            client = await self.connect(server)
            message = await (await client.subscribe(f"to.{self.name}")).next_msg(WAIT)
            self.assertEqual((message.subject, message.metadata.num_delivered), (f"{self.name}.{text}", 1))
            await message.ack_sync(WAIT)
            await until(is_bound)
            await client.close()
            await until(is_bound, False)
            await self.fill("b")

    async def test_a_deliver_group_gets_each_message_once(self):
        first, second = [], []
        for got in first, second:
            client = await self.connect(1)
            await client.jetstream(timeout=WAIT).subscribe(self.all, queue="worker", cb=collect(got))
            await self.settle(client, self.nc)
        await self.fill("a" * 60)
        await until(lambda: sorted(sequences(first + second)), list(range(1, 61)))
        self.assertTrue(first and second, "one member got all messages")
        await until(self.counts, (0, 0))

    async def test_heartbeats_name_the_last_delivery(self):
        await self.fill("ba")
        inbox = await self.nc.subscribe(self.nc.new_inbox())
        await flush(self.nc)
        options = {"deliver_subject": inbox.subject, "idle_heartbeat": 0.2, "ack_policy": "none"}
        await self.js.add_consumer(self.stream, filter_subject=f"{self.name}.a", **options)
        while not (await inbox.next_msg(WAIT)).data:
            pass
        headers = (await inbox.next_msg(WAIT)).headers
        wanted = {"Status": "100", "Description": "Idle Heartbeat"}
        self.assertEqual(headers, wanted | {"Nats-Last-Consumer": "1", "Nats-Last-Stream": "2"})

    async def test_flow_control_lets_a_large_backlog_through(self):
        for _ in range(100):
            await self.js.publish(f"{self.name}.a", b"x" * 100_000)
        got = []
        await self.other.subscribe(self.all, cb=collect(got), flow_control=True, idle_heartbeat=1)
        await until(lambda: sequences(got), list(range(1, 101)))

    async def test_an_ordered_consumer_continues_at_another_server(self):
        await self.fill("a")
        first = await self.connect(1)
        inbox = await first.subscribe(first.new_inbox())
        options = {"ack_policy": "none", "max_deliver": 1, "flow_control": True, "idle_heartbeat": 30}
        await first.jetstream(timeout=WAIT).add_consumer(
            self.stream, deliver_subject=inbox.subject, deliver_policy="new", inactive_threshold=300, **options
        )
        await first.close()
        second = await self.connect(2)
        inbox = await second.subscribe(inbox.subject)
        await self.settle(second, self.nc)
        await self.fill("b")
        [message] = await take(inbox, 1)
        self.assertEqual((message.data, message.metadata.sequence.consumer), (b"b", 1))

    async def test_an_ordered_consumer(self):
        await self.fill("ab" * 50)
        subscription = await self.other.subscribe(f"{self.name}.b", ordered_consumer=True)
        await self.fill("ab")
        messages = await take(subscription, 51)
        self.assertEqual(sequences(messages), list(range(2, 103, 2)))
        self.assertEqual([it.metadata.sequence.consumer for it in messages], list(range(1, 52)))
