"""Servers die, and a subscriber stops reading."""

import asyncio

from case import Case, answer_empty, fetch, retry, sequences, take, until
from servers import WAIT


class Faults(Case):
    async def asyncTearDown(self):
        await asyncio.to_thread(self.cluster.restore)

    async def delete_stream(self, name):
        # The server of the first client may have died.
        self.js = await self.jetstream(0)
        await super().delete_stream(name)

    async def publish(self, js, name):
        headers = {"Nats-Msg-Id": name}
        return await retry(lambda: js.publish(f"{self.name}.a", name.encode(), timeout=5, headers=headers))

    async def test_a_client_moves_to_another_server(self):
        await self.add_stream(num_replicas=3)
        client = await self.connect(1, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.1)
        await until(lambda: len(client.servers), 3)
        await client.subscribe(f"service.{self.name}", cb=answer_empty)
        await self.fill("abc")
        worker = await self.pull(js=client.jetstream(timeout=WAIT), ack_wait=600)
        first, second = await fetch(worker, 2)
        await first.ack_sync(WAIT)

        self.cluster.kill(1)
        await until(lambda: client.is_connected and client.connected_url.hostname != self.cluster.hosts[1])
        await retry(lambda: self.nc.request(f"service.{self.name}", b"", timeout=1))
        await retry(lambda: client.request(second.reply, b"+ACK", timeout=3))
        [third] = await retry(lambda: worker.fetch(1, timeout=10))
        self.assertEqual(sequences([third]), [3])
        await third.ack_sync(WAIT)
        await until(lambda: retry(self.counts), (0, 0))

    async def test_ids_and_consumers_survive_the_leader_of_the_stream(self):
        await self.add_stream(num_replicas=3, duplicate_window=600)
        for name in "abc":
            await self.publish(self.js, name)
        leader = await self.cluster.leader_of(self.js, self.stream)
        js = await self.jetstream((leader + 1) % 3)
        worker = await self.pull(js=js, ack_wait=5)
        await fetch(worker, 1)

        self.cluster.kill(leader)
        ack = await self.publish(js, "b")
        self.assertEqual((ack.seq, ack.duplicate), (2, True))
        self.assertEqual((await self.publish(js, "d")).seq, 4)
        seen = set()
        while seen != {1, 2, 3, 4}:
            [message] = await retry(lambda: worker.fetch(1, timeout=3))
            seen.add(message.metadata.sequence.stream)
            await message.ack()

    async def test_all_servers_die(self):
        await self.add_stream(num_replicas=3)
        bucket = await self.js.create_key_value(bucket=self.name, replicas=3)
        await bucket.put("colour", b"red")
        await self.fill("a" * 20)
        for message in await fetch(await self.pull(ack_wait=2), 20):
            await message.ack_sync(WAIT)

        for server in range(3):
            self.cluster.kill(server)
        await asyncio.to_thread(self.cluster.restore)
        self.js = (await self.connect(0)).jetstream(timeout=5)
        self.assertEqual(await retry(self.state), (20, 1, 20))
        info = await retry(lambda: self.js.consumer_info(self.stream, "worker"))
        self.assertLessEqual(info.ack_floor.stream_seq, 20)
        self.assertLessEqual(info.delivered.stream_seq, 20)
        self.assertEqual((await self.publish(self.js, "new")).seq, 21)
        worker = await self.js.pull_subscribe_bind("worker", self.stream)
        # A crash may repeat deliveries, but must not skip the new message.
        while sequences(messages := await retry(lambda: worker.fetch(1, timeout=3))) != [21]:
            await messages[0].ack()
        bucket = await retry(lambda: self.js.key_value(self.name))
        self.assertEqual((await retry(lambda: bucket.get("colour"))).value, b"red")

    async def test_a_subscriber_that_never_reads_is_disconnected(self):
        stalled = self.wire(1)
        stalled.exchange(f"SUB {self.name} 1\r\n")
        reader = await self.connect(1)
        subscription = await reader.subscribe(self.name)
        await self.settle(reader, self.nc)
        # The other subscriber gets each batch, while the stalled subscriber falls behind by up to 128 MiB.
        for _ in range(256):
            for _ in range(8):
                await self.nc.publish(self.name, b"x" * 65536)
            await take(subscription, 8)
            if stalled.is_closed():
                break
        await until(stalled.is_closed)
