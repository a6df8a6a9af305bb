"""Pull consumers: positions, filters, acknowledgements and administration."""

import asyncio
import json
from datetime import datetime, timezone

from case import Case, fetch, flush, retry, sequences, take, texts, until
from nats.js.errors import NotFoundError
from servers import WAIT


class StreamCase(Case):
    async def asyncSetUp(self):
        await super().asyncSetUp()
        await self.add_stream()

    async def ask(self, durable="worker", **request):
        """Sends one pull request, and returns the subscription that gets its answers."""
        inbox = await self.nc.subscribe(self.nc.new_inbox())
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{self.stream}.{durable}"
        await self.nc.publish(subject, json.dumps(request).encode(), reply=inbox.subject)
        return inbox

    async def assert_status(self, inbox, status, description):
        message = await inbox.next_msg(WAIT)
        headers = message.headers or {}
        self.assertEqual((headers.get("Status"), headers.get("Description")), (status, description), message)
        return headers

    async def assert_idle(self, seconds=0.3):
        """The consumer delivers nothing for this time."""
        await self.assert_status(await self.ask(batch=1, expires=int(seconds * 1e9)), "408", "Request Timeout")


class Pulls(StreamCase):
    async def test_metadata(self):
        await self.fill("abab")
        await self.js.publish(f"{self.name}.a", b"a", headers={"A": "b"})
        worker = await self.pull(js=await self.jetstream(1), filter_subject=f"{self.name}.a")
        messages = await fetch(worker, 3)
        data = [message.metadata for message in messages]
        got = [(it.sequence.stream, it.sequence.consumer, it.num_delivered, it.num_pending) for it in data]
        self.assertEqual(got, [(1, 1, 1, 2), (3, 2, 1, 1), (5, 3, 1, 0)])
        self.assertEqual((data[0].stream, data[0].consumer), (self.stream, "worker"))
        self.assertEqual(data[0].timestamp.year, datetime.now(timezone.utc).year)
        self.assertEqual((messages[2].subject, messages[2].headers), (f"{self.name}.a", {"A": "b"}))

    async def test_a_waiting_pull_gets_a_new_message(self):
        async def waiting():
            return (await self.js.consumer_info(self.stream, "worker")).num_waiting

        await self.pull()
        inbox = await self.ask(batch=2)
        await until(waiting, 1)
        await self.fill("ab")
        self.assertEqual(texts(await take(inbox, 2)), ["a", "b"])

    async def test_no_wait(self):
        await self.pull()
        await self.assert_status(await self.ask(batch=5, no_wait=True), "404", "No Messages")
        await self.fill("ab")
        await until(self.counts, (2, 0))
        inbox = await self.ask(batch=5, no_wait=True)
        self.assertEqual(texts(await take(inbox, 2)), ["a", "b"])
        await self.assert_status(inbox, "404", "No Messages")

    async def test_a_pull_expires(self):
        await self.fill("a")
        worker = await self.pull()
        inbox = await self.ask(batch=3, expires=2 * 10**9)
        await take(inbox, 1)
        headers = await self.assert_status(inbox, "408", "Request Timeout")
        self.assertEqual((headers["Nats-Pending-Messages"], headers["Nats-Pending-Bytes"]), ("2", "0"))
        with self.assertRaises(asyncio.TimeoutError):
            await worker.fetch(1, timeout=0.3)

    async def test_heartbeats(self):
        await self.pull()
        inbox = await self.ask(batch=1, expires=WAIT * 10**9, idle_heartbeat=2 * 10**8)
        for _ in range(2):
            await self.assert_status(inbox, "100", "Idle Heartbeat")

    async def test_max_bytes(self):
        for _ in range(3):
            await self.js.publish(f"{self.name}.a", b"x" * 1000)
        await self.pull()
        inbox = await self.ask(batch=10, max_bytes=2500, expires=WAIT * 10**9)
        self.assertEqual(sequences(await take(inbox, 2)), [1, 2])
        await self.assert_status(inbox, "409", "Message Size Exceeds MaxBytes")
        [third] = await take(await self.ask(batch=1), 1)
        self.assertEqual((third.metadata.sequence.stream, third.metadata.num_delivered), (3, 1))

    async def test_a_pull_without_a_subscriber_takes_no_message(self):
        worker = await self.pull()
        await (await self.ask(batch=5)).unsubscribe()
        await flush(self.nc)
        await self.fill("a")
        [message] = await fetch(worker, 1)
        self.assertEqual(message.metadata.num_delivered, 1)

    async def test_workers_on_all_servers_share_a_consumer(self):
        await self.fill("a" * 60)
        workers = [await self.pull(js=await self.jetstream(server), ack_wait=600) for server in range(3)]
        messages = sum(await asyncio.gather(*(fetch(worker, 20) for worker in workers)), [])
        self.assertEqual(sorted(sequences(messages)), list(range(1, 61)))
        for message in messages:
            await message.ack()
        await until(self.counts, (0, 0))

    async def test_several_filters(self):
        await self.fill(["a", "b", "c.d", "c"])
        worker = await self.pull(filter_subjects=[f"{self.name}.a", f"{self.name}.c.>"])
        self.assertEqual(await self.counts(), (2, 0))
        self.assertEqual(texts(await fetch(worker, 2)), ["a", "c.d"])
        await self.assert_idle()

    async def test_places_to_start(self):
        await self.fill("aba")
        # The next message must have a later time.
        await asyncio.sleep(0.1)
        await self.fill("c")
        stored = (await self.js.get_msg(self.stream, 4)).time
        await self.fill("b")
        starts = [
            ({"deliver_policy": "all"}, [1, 2, 3, 4, 5]),
            ({"deliver_policy": "last"}, [5]),
            ({"deliver_policy": "last", "filter_subject": f"{self.name}.a"}, [3]),
            ({"deliver_policy": "new"}, []),
            ({"deliver_policy": "by_start_sequence", "opt_start_seq": 3}, [3, 4, 5]),
            ({"deliver_policy": "by_start_time", "opt_start_time": stored}, [4, 5]),
            ({"deliver_policy": "last_per_subject", "filter_subject": f"{self.name}.*"}, [3, 4, 5]),
        ]
        workers = [await self.pull(f"w{number}", **options) for number, (options, _) in enumerate(starts)]
        for worker, (options, wanted) in zip(workers, starts):
            with self.subTest(options):
                self.assertEqual((await worker.consumer_info()).num_pending, len(wanted))
                self.assertEqual(sequences(await fetch(worker, len(wanted))), wanted)
        await self.fill("a")
        for worker, (options, _) in zip(workers, starts):
            self.assertEqual(sequences(await fetch(worker, 1)), [6], options)

    async def test_headers_only(self):
        await self.js.publish(f"{self.name}.a", b"12345", headers={"A": "b"})
        [message] = await fetch(await self.pull(headers_only=True), 1)
        self.assertEqual((message.data, message.headers), (b"", {"A": "b", "Nats-Msg-Size": "5"}))


class Acknowledgements(StreamCase):
    async def assert_redelivered(self, worker, sequence, attempt):
        [message] = await fetch(worker, 1)
        self.assertEqual((sequences([message]), message.metadata.num_delivered), ([sequence], attempt))
        return message

    async def test_info_follows_acknowledgements(self):
        async def floor():
            return (await worker.consumer_info()).ack_floor.stream_seq

        await self.fill("abcd")
        worker = await self.pull(ack_wait=600)
        self.assertEqual(await self.counts(), (4, 0))
        first, second, _ = await fetch(worker, 3)
        await second.ack_sync(WAIT)
        await until(self.counts, (1, 2))
        self.assertEqual(await floor(), 0)
        await first.ack()
        await until(floor, 2)
        delivered = (await worker.consumer_info()).delivered
        self.assertEqual((delivered.stream_seq, delivered.consumer_seq), (3, 3))

    async def test_nak(self):
        await self.fill("a")
        worker = await self.pull(ack_wait=600)
        await (await fetch(worker, 1))[0].nak()
        again = await self.assert_redelivered(worker, 1, attempt=2)
        self.assertEqual(again.metadata.sequence.consumer, 2)
        self.assertEqual((await worker.consumer_info()).num_redelivered, 1)

    async def test_nak_with_a_delay(self):
        await self.fill("ab")
        worker = await self.pull(ack_wait=600)
        first, second = await fetch(worker, 2)
        await first.nak(delay=500)
        await second.nak(delay=0.5)
        await self.assert_redelivered(worker, 2, attempt=2)
        await self.assert_idle()

    async def test_term(self):
        await self.fill("a")
        await (await fetch(await self.pull(ack_wait=600), 1))[0].term()
        await until(self.counts, (0, 0))
        await self.assert_idle()

    async def test_ack_wait_and_max_deliver(self):
        await self.fill("a")
        worker = await self.pull(ack_wait=0.5, max_deliver=3)
        for attempt in 1, 2, 3:
            await self.assert_redelivered(worker, 1, attempt)
        await self.assert_idle(seconds=2)

    async def test_attempts_are_unlimited_by_default(self):
        await self.fill("a")
        worker = await self.pull()
        for attempt in range(1, 16):
            await (await self.assert_redelivered(worker, 1, attempt)).nak()

    async def test_backoff(self):
        await self.fill("a")
        worker = await self.pull(backoff=[0.5, 500], max_deliver=5)
        for attempt in 1, 2:
            await self.assert_redelivered(worker, 1, attempt)
        await self.assert_idle(seconds=2)

    async def test_in_progress_delays_the_redelivery(self):
        await self.fill("ab")
        worker = await self.pull(ack_wait=4)
        busy, _ = await fetch(worker, 2)
        again = asyncio.create_task(fetch(worker, 1))
        while not again.done():
            await busy.in_progress()
            await asyncio.sleep(0.2)
        self.assertEqual(sequences(again.result()), [2])

    async def test_policy_all(self):
        await self.fill("abc")
        messages = await fetch(await self.pull(ack_policy="all", ack_wait=600), 3)
        await messages[1].ack_sync(WAIT)
        await until(self.counts, (0, 1))

    async def test_policy_none(self):
        await self.fill("abc")
        await fetch(await self.pull(ack_policy="none", ack_wait=0.2), 3)
        await until(self.counts, (0, 0))
        await self.assert_idle(seconds=1)

    async def test_max_ack_pending(self):
        await self.fill("abc")
        worker = await self.pull(max_ack_pending=2, ack_wait=600)
        first, _ = await fetch(worker, 2)
        await self.assert_idle()
        await first.ack()
        self.assertEqual(texts(await fetch(worker, 1)), ["c"])

    async def test_an_acknowledgement_through_another_server_counts(self):
        await self.fill("a")
        [message] = await fetch(await self.pull(ack_wait=600), 1)
        other = await self.connect(2)
        await retry(lambda: other.request(message.reply, b"+ACK", timeout=WAIT))
        await until(self.counts, (0, 0))


class Administration(StreamCase):
    async def names(self):
        return sorted(info.name for info in await self.js.consumers_info(self.stream))

    async def test_defaults(self):
        config = (await self.js.add_consumer(self.stream, durable_name="Worker")).config
        got = config.name, config.ack_wait, config.max_deliver, config.max_ack_pending, config.max_waiting
        self.assertEqual(got, ("Worker", 30, -1, 1000, 512))

    async def test_a_durable_consumer_outlives_its_client(self):
        await self.fill("ab")
        client = await self.connect(1)
        worker = await client.jetstream(timeout=WAIT).pull_subscribe(f"{self.name}.>", "worker")
        await (await fetch(worker, 1))[0].ack_sync(WAIT)
        await client.close()
        worker = await (await self.jetstream(2)).pull_subscribe(f"{self.name}.>", "worker")
        self.assertEqual(texts(await fetch(worker, 1)), ["b"])

    async def test_an_unused_ephemeral_consumer_ends(self):
        await self.fill("a")
        worker = await self.js.pull_subscribe(f"{self.name}.>")
        self.assertEqual(texts(await fetch(worker, 1)), ["a"])
        await self.js.delete_consumer(self.stream, (await worker.consumer_info()).name)
        await self.js.add_consumer(self.stream, inactive_threshold=0.5)
        await self.js.add_consumer(self.stream, durable_name="brief", inactive_threshold=0.5)
        await self.js.add_consumer(self.stream, durable_name="lasting")
        await until(self.names, ["lasting"])

    async def test_update(self):
        await self.fill("ab")
        worker = await self.pull(max_ack_pending=1, ack_wait=600)
        await fetch(worker, 1)
        await self.pull(max_ack_pending=2, ack_wait=600, description="wider")
        self.assertEqual((await worker.consumer_info()).config.description, "wider")
        self.assertEqual(texts(await fetch(worker, 1)), ["b"])
        with self.fails(500, 10012):
            await self.pull(deliver_policy="new")

    async def test_actions_create_and_update(self):
        async def error(name, action, **config):
            config |= {"durable_name": name, "ack_policy": "explicit"}
            body = {"stream_name": self.stream, "action": action, "config": config}
            answer = await self.api(f"CONSUMER.CREATE.{self.stream}.{name}", body)
            return answer.get("error", {}).get("err_code")

        self.assertEqual([await error("worker", "create"), await error("worker", "create")], [None, None])
        self.assertEqual(await error("worker", "create", max_deliver=2), 10148)
        self.assertEqual(await error("missing", "update"), 10149)

    async def test_list_and_delete(self):
        await self.fill("a")
        await self.pull("second")
        await (await fetch(await self.pull(), 1))[0].ack_sync(WAIT)
        self.assertEqual(await self.names(), ["second", "worker"])
        self.assertEqual((await self.api(f"CONSUMER.NAMES.{self.stream}"))["consumers"], ["second", "worker"])
        self.assertEqual((await self.js.stream_info(self.stream)).state.consumer_count, 2)

        inbox = await self.ask(batch=1, expires=WAIT * 10**9, idle_heartbeat=2 * 10**8)
        await self.assert_status(inbox, "100", "Idle Heartbeat")
        self.assertTrue(await self.js.delete_consumer(self.stream, "worker"))
        while (headers := (await inbox.next_msg(WAIT)).headers)["Status"] == "100":
            pass
        self.assertEqual((headers["Status"], headers["Description"]), ("409", "Consumer Deleted"))
        for call in self.js.consumer_info, self.js.delete_consumer:
            with self.fails(404, 10014):
                await call(self.stream, "worker")
        self.assertEqual(texts(await fetch(await self.pull(), 1)), ["a"])

    async def test_a_consumer_needs_a_stream(self):
        with self.assertRaises(NotFoundError) as caught:
            await self.js.add_consumer("MISSING", durable_name="worker")
        self.assertEqual(caught.exception.err_code, 10059)
